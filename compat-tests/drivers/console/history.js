/** Checks that the history and the data pane are faithful to the values. */

import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";

import { client, downloaded, enter, has, open, page, press, request, reset, run, screenshot, signIn, submit, textOf } from "./harness.js";

async function openHistory(path) {
  await open(path);
  await has(".list p, .absent", "");
  await press("summary", "History");
  await has(".changes li", "");
}

await run(
  {
    async "a deleted subtree shows its descendants, and a superuser sees who deleted it"() {
      for (const path of ["/app", "/app/a", "/app/a/<b>"]) {
        await client.create(path, `value of ${path}`);
      }
      await signIn("root", "wrong");
      await open("/app");
      await press(".data button", "Delete");
      await has("dialog", "3 znodes");
      await submit("Delete all");
      await openHistory("/app");
      await has(".changes li", "/app/a/<b> deleted");
      await has(".changes code", "value of /app/a/<b>");
      assert.doesNotMatch(await textOf(".changes"), /root/);
      await signIn("root", "root-secret");
      await has(".changes li", "user digest:root (unverified) via:console");
      await screenshot("deleted-subtree");
      await press(".changes a", "0x");
      await has(".timeline td", "user=digest:root via:console");
      await has(".timeline td", "digest users are unverified");
    },
    async "values and ACLs appear as on the command line"() {
      const long = "x".repeat(5000);
      await client.create("/values", `${long}old`);
      for (const value of [`${long}new`, "完整的值", [0xff, 0, 1], Buffer.from('\xac\xed{"a":"b"}', "latin1")]) {
        await client.set("/values", value);
      }
      await client.setAcl("/values", 1, "world", "anyone");
      await openHistory("/values");
      await screenshot("history");
      const shown = (await textOf(".changes code")).split("\n");
      const printed = await request("history", { path: "/values" });
      assert.equal(shown.length, 11);
      for (const text of shown) {
        assert.ok(printed.includes(text), `${text} is not in ${printed}`);
      }
      assert.deepEqual(shown.slice(0, 2), ["world:anyone:cdrwa", "world:anyone:r"]);
      assert.ok(shown.includes(`..."${"x".repeat(20)}new" (5003 bytes), version 1`));
    },
    async "an open history follows the user's edit"() {
      await client.create("/edited", "first");
      await openHistory("/edited");
      await enter("second");
      await submit("Save");
      await has(".changes code", "second");
    },
    async "cuts are marked, and whole values are downloaded"() {
      const binary = Buffer.from(Array.from({ length: 100_000 }, (_, at) => at % 251));
      await client.create("/download", binary);
      for (const value of [binary, "text ".repeat(20_000), gzipSync(binary.subarray(0, 20_000))]) {
        await client.set("/download", value);
        await reset();
        await open("/download");
        await has("pre", "truncated");
        assert.deepEqual(await downloaded(() => press(".data button", "Download")), Buffer.from(value));
      }
      await openHistory("/download");
      assert.deepEqual(await downloaded(() => page.locator(".changes li:last-child button").click()), binary);
    },
  },
  reset,
);
