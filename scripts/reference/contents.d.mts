export const CONTENTS: string;

export function chaptersOf(text: string): {
  title: string;
  pages: { title: string; path: string; topics: string }[];
}[];
