/** Uses the console through a reverse proxy with a path prefix, which can also present a client certificate. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import http from "node:http";
import https from "node:https";

import { client, enter, has, open, page, press, request, run, submit, url } from "./harness.js";

const server = new URL(url);
const [ca, cert, key] = await Promise.all((await request("certificate files")).map((file) => readFile(file)));

/** The behaviour of each path prefix. */
const PREFIXES = {
  plain: { rewritesOrigin: true },
  careless: { rewritesOrigin: false },
  alice: { rewritesOrigin: true, tls: { ca, cert, key } },
};

const proxy = http.createServer((incoming, outgoing) => {
  const [, prefix, path] = /^\/([^/]*)(.*)/.exec(incoming.url);
  if (!PREFIXES[prefix]) {
    outgoing.writeHead(404).end();
    return;
  }
  const { rewritesOrigin, tls } = PREFIXES[prefix];
  const headers = { ...incoming.headers, host: server.host };
  if (rewritesOrigin && headers.origin === origin) {
    headers.origin = server.origin;
  }
  const options = { host: server.hostname, port: server.port, method: incoming.method, path, headers, ...tls };
  const forwarded = (tls ? https : http).request(options, (response) => response.pipe(outgoing.writeHead(response.statusCode, response.headers)));
  incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
});
await once(proxy.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${proxy.address().port}`;

await run({
  async "redirects, pages and writes stay below the prefix"() {
    await client.create("/setting", "before");
    for (const start of ["/plain/", "/plain/console"]) {
      await page.goto(origin + start);
      assert.equal(page.url(), `${origin}/plain/console/`);
    }
    await open("/setting");
    await enter("after");
    await submit("Save");
    assert.equal(String(await client.get("/setting")), "after");
  },
  async "an origin that the proxy has not rewritten is refused"() {
    await page.goto(`${origin}/careless/console/#/tree/setting`);
    await enter("refused");
    await press("dialog button.main", "Save");
    await has("dialog .bad", "Cross-origin requests are not allowed");
    const foreign = await fetch(`${origin}/plain/console/api/znode?path=/setting`, { headers: { origin: "http://other.example" } });
    assert.equal(foreign.status, 403);
  },
  async "a client certificate signs its user in"() {
    await page.goto(`${origin}/alice/console/#/tree/setting`);
    await has("#identity", "x509:CN=Alice");
    await press(".data button", "New child");
    await page.type("dialog input", "own");
    await page.type("dialog textarea", "for Alice");
    await page.select("dialog select[name=acl]", "Only me");
    await has(".new-acl td", "x509:CN=Alice");
    await submit("Create");
    await has("pre", "for Alice");
    await has(".acl td", "x509:CN=Alice");
    await page.goto(`${origin}/plain/console/#/tree/setting/own`);
    await has("#trouble", "Permission denied");
    await has("#identity", "Anonymous");
  },
});
proxy.close();
proxy.closeAllConnections();
