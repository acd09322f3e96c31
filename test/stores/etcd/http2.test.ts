import { once } from "node:events";
import {
  createServer,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type Settings,
} from "node:http2";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { Http2Connection } from "../../../src/store/etcd/http2/connection.ts";
import { encodeFields } from "../../../src/store/etcd/http2/hpack.ts";
import { openSocket } from "../../../src/store/etcd/http2/socket.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

type Handler = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

/** Node's own server, as one that has nothing to do with etcd or gRPC. */
async function serve(handler: Handler, settings: Settings = {}) {
  const server: Http2Server = createServer({ settings });
  const sessions: ServerHttp2Session[] = [];
  server.on("session", (session) => sessions.push(session));
  server.on("stream", (stream: ServerHttp2Stream, headers) => {
    stream.on("error", () => {});
    handler(stream, headers);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    sessions,
    ...(server.address() as AddressInfo),
    [Symbol.asyncDispose]: async () => {
      for (const session of sessions) session.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

function open(port: number, clock = systemClock): Http2Connection {
  return new Http2Connection(clock, (onBytes) =>
    openSocket({ host: "127.0.0.1", port }, undefined, onBytes),
  );
}

/** Resolves to what is answered, or rejects with why there is no answer. */
function ask(connection: Http2Connection, body: string, fields: Record<string, string> = {}) {
  const answer = { fields: new Map<string, string>(), text: "" };
  const block = encodeFields(
    new Map([
      [":method", "POST"],
      [":scheme", "http"],
      [":path", "/"],
      [":authority", "here"],
      ...Object.entries(fields),
    ]),
  );
  return new Promise<typeof answer>((resolve, reject) => {
    connection.request(block, Buffer.from(body), {
      partial: false,
      onFields: (more) => {
        for (const [name, value] of more) answer.fields.set(name, value);
      },
      onData: (bytes) => {
        answer.text += bytes.toString("latin1");
      },
      onEnd: () => resolve(answer),
      onFailed: reject,
    });
  });
}

const echo: Handler = (stream, headers) => {
  stream.respond({ ":status": 200, said: headers.say ?? "" }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ last: "yes" }));
  stream.pipe(stream);
};

describe("a connection to a server of HTTP/2", () => {
  test("fields, data and trailers come back, with every character that a field may have", async () => {
    await using server = await serve(echo, { headerTableSize: 0 });
    const connection = open(server.port);
    const say = Array.from({ length: 94 }, (_, index) => String.fromCharCode(33 + index)).join("");
    const { fields, text } = await ask(connection, "hello", { say });
    expect(Object.fromEntries(fields)).toMatchObject({ ":status": "200", said: say, last: "yes" });
    expect(text).toBe("hello");
    connection.leave();
  });

  test("bodies of any length arrive through small windows, both ways at once", async () => {
    await using server = await serve(echo, { initialWindowSize: 1_000 });
    const connection = open(server.port);
    const bodies = [0, 1, 16_384, 70_000, 6_000_000].map((length) => "b".repeat(length));
    const answers = await Promise.all(bodies.map((body) => ask(connection, body)));
    expect(answers.map(({ text }) => text.length)).toEqual(bodies.map(({ length }) => length));
    connection.leave();
  });

  test("fields that need several frames are read", async () => {
    await using server = await serve((stream) => {
      stream.respond({ ":status": 200, long: "l".repeat(40_000) }, { endStream: true });
    });
    const connection = open(server.port);
    const { fields } = await ask(connection, "");
    expect(fields.get("long")).toHaveLength(40_000);
    connection.leave();
  });

  test("no more streams are begun at once than the server allows", async () => {
    let now = 0;
    let most = 0;
    await using server = await serve(
      (stream, headers) => {
        now += 1;
        most = Math.max(most, now);
        stream.on("close", () => {
          now -= 1;
        });
        echo(stream, headers);
      },
      { maxConcurrentStreams: 3 },
    );
    const connection = open(server.port);
    const answers = await Promise.all(Array.from({ length: 30 }, () => ask(connection, "x")));
    expect(answers).toHaveLength(30);
    expect(most).toBe(3);
    connection.leave();
  });

  test("a request that the server has not looked at was surely not sent", async () => {
    await using server = await serve((stream) => stream.close(7));
    const connection = open(server.port);
    await expect(ask(connection, "")).rejects.toMatchObject({ sent: false });
    connection.leave();
  });

  test("a server that goes away ends what is under way, and takes nothing else", async () => {
    const streams: ServerHttp2Stream[] = [];
    await using server = await serve((stream) => {
      streams.push(stream);
      if (streams.length === 2) server.sessions[0]?.goaway(0, 1);
    });
    const connection = open(server.port);
    const [first, second] = [ask(connection, "1"), ask(connection, "2")];
    await expect(second).rejects.toMatchObject({ sent: false, moves: true });
    expect(connection.usable).toBe(false);
    streams[0]?.respond({ ":status": 200 }, { endStream: true });
    expect((await first).fields.get(":status")).toBe("200");
  });

  test("a connection that breaks fails what was sent, and nobody knows what became of it", async () => {
    await using server = await serve(() => server.sessions[0]?.destroy());
    const connection = open(server.port);
    await expect(ask(connection, "")).rejects.toMatchObject({ sent: true });
    expect(connection.usable).toBe(false);
  });

  test("a server is found at whichever address of its name it listens", async () => {
    await using server = await serve(echo);
    const connection = new Http2Connection(systemClock, (onBytes) =>
      openSocket({ host: "localhost", port: server.port }, undefined, onBytes),
    );
    expect((await ask(connection, "hello")).text).toBe("hello");
    connection.leave();
  });

  test("nobody listens: nothing was sent", async () => {
    const connection = open(1);
    await expect(ask(connection, "")).rejects.toEqual({
      text: "connect ECONNREFUSED 127.0.0.1:1",
      sent: false,
      moves: false,
    });
  });

  test("who speaks another protocol gets no request", async () => {
    const server = createTcpServer((socket) => {
      socket.on("error", () => {});
      socket.write("HTTP/1.1 400 Bad Request\r\n\r\n");
    });
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    const connection = open((server.address() as AddressInfo).port);
    await expect(ask(connection, "")).rejects.toMatchObject({ sent: false });
    server.close();
  });

  test("a server that is silent for 10 s is asked for a sign of life, and given up after 3 s", async () => {
    const clock = new VirtualClock();
    const streams: ServerHttp2Stream[] = [];
    await using server = await serve((stream) => streams.push(stream));
    await using proxy = await TcpProxy.start({ host: "127.0.0.1", port: server.port });
    const connection = open(proxy.endpoint.port, clock);
    const answer = ask(connection, "").catch((failure: unknown) => failure);
    await expect.poll(() => streams.length).toBe(1);
    const pinged = once(server.sessions[0] as ServerHttp2Session, "ping");
    await clock.advance(10_000);
    await pinged;
    // Its answer is here by the time that we answer a ping of its own, which we do 50 ms later.
    let answered = false;
    server.sessions[0]?.ping(() => {
      answered = true;
    });
    await expect
      .poll(async () => {
        await clock.advance(50);
        return answered;
      })
      .toBe(true);
    await clock.advance(3_000);
    expect(connection.usable).toBe(true);
    proxy.mode = "blackhole";
    await clock.advance(13_000);
    expect(await answer).toMatchObject({ text: "the server did not answer a ping", sent: true });
  });
});
