// Draws the Mermaid blocks of the manual while the site is built, so that its pages need no script
// and nothing from another host.

import { renderMermaidSVG } from "beautiful-mermaid";

/** The colours of the site's theme, light or dark. */
const COLOURS = {
  bg: "var(--color-background)",
  fg: "var(--color-text)",
  muted: "var(--color-text)",
};

/** The renderer's style sheet imports a web font. */
const FONT_IMPORT = /^ *@import .*\n/gm;

/** Makes a markdown-it parser draw each `mermaid` block as an inline SVG. */
export function drawDiagrams({ renderer: { rules } }) {
  const showCode = rules.fence;
  rules.fence = (tokens, index, ...rest) => {
    const { info, content } = tokens[index];
    if (info.trim() !== "mermaid") return showCode(tokens, index, ...rest);
    const svg = renderMermaidSVG(content, { ...COLOURS, padding: 4, transparent: true });
    return `<figure class="diagram">${svg.replace(FONT_IMPORT, "")}</figure>\n`;
  };
}
