/** Checks that an edit changes only what the user changed. The server uses HTTPS and SHA-256 digests. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";

import { client, enter, find, gone, has, intercept, open, page, press, refused, reset, route, run, screenshot, signIn, submit, textOf } from "./harness.js";

const confirm = (label) => press("dialog .check", label);
const stored = async (path) => String(await client.get(path));
const recreate = async (path, data) => {
  await client.delete(path);
  await client.create(path, data);
};
const addEntry = async (identity) => {
  await press("dialog button", "Add entry");
  await page.keyboard.type(identity);
};

/** Returns values that are made of characters which editors tend to change. */
function generateValues() {
  const characters = [..."a \t\"\\<&é\u0301中😀\ufeff\u00a0\u2028\u202e\ufffd\uffff"];
  const alphabets = [["\n"], ["\r\n"], ["\n", "\r\n", "\r"], ["\n", "\0", "\x1b", "\x7f", "\x85"]];
  return Array.from({ length: 32 }, (_, seed) => {
    const special = alphabets[seed % alphabets.length];
    const random = [...createHash("sha256").update(String(seed)).digest().subarray(0, 2 + (seed >> 1))];
    return random.map((byte) => (byte % 4 ? characters[(byte >> 2) % characters.length] : special[(byte >> 2) % special.length])).join("");
  });
}

await run(
  {
    async "a value that an editor would corrupt has none"() {
      const values = [
        ["\x0a\x0dhello-world-1\x10\x00\x1a\x03abc", "control characters"],
        ["\x0a\x0dhello-world-1", "a CR without an LF"],
        ["a\r\nb\n", "mixed line endings"],
        [[0xff, 0], "not UTF-8"],
      ];
      for (const [at, [value, reason]] of values.entries()) {
        await client.create(`/binary-${at}`, value);
        await open(`/binary-${at}`);
        await has(".data p", reason);
        assert.doesNotMatch(await textOf(".data button"), /Edit/);
      }
      await screenshot("no-editor");
    },
    async "an edit keeps every other byte"() {
      let edited = 0;
      for (const [at, value] of ["\ufeff\r\na\r\n", "\n\na\n", ...generateValues()].entries()) {
        await client.create(`/text-${at}`, value);
        await open(`/text-${at}`);
        await has(".data button", "Delete");
        if ((await textOf(".data button")).includes("Edit")) {
          await press(".data button", "Edit");
          await page.$eval("dialog textarea", (area) => (area.focus(), area.setSelectionRange(area.value.length, area.value.length)));
          await page.keyboard.type("!");
          await submit("Save");
          assert.deepEqual(await client.get(`/text-${at}`), Buffer.from(`${value}!`), JSON.stringify(value));
          edited += 1;
        }
      }
      assert.ok(edited >= 18, `${edited} values had an editor`);
    },
    async "a recreated znode is neither overwritten nor deleted"() {
      await client.create("/recreated", "first");
      await open("/recreated");
      await enter("mine");
      await recreate("/recreated", "second");
      await refused("Save", "deleted and recreated");
      await has("dialog pre", "second");
      await press("dialog button", "Cancel");
      await has(".data pre", "second");
      await press(".data button", "Delete");
      await recreate("/recreated", "third");
      await refused("Delete", "deleted and recreated");
      assert.equal(await stored("/recreated"), "third");
    },
    async "a conflict shows the other value and keeps the draft"() {
      await client.create("/conflict", "first");
      await open("/conflict");
      await enter("mine");
      await client.set("/conflict", "<b>second</b>");
      await refused("Save", "Not applied. Version conflict");
      await has("dialog pre", "<b>second</b>");
      await screenshot("conflict");
      await confirm("Overwrite");
      await client.set("/conflict", "third");
      await press("dialog button.main", "Save");
      await has("dialog pre", "third");
      await refused("Save", "Version conflict");
      assert.equal(await stored("/conflict"), "third");
      await confirm("Overwrite");
      await submit("Save");
      assert.equal(await stored("/conflict"), "mine");
    },
    async "the server hashes a password, and rejects one in place of a hash"() {
      await client.create("/digest", "for ann");
      await client.setAcl("/digest", 31, "digest", "old:unhashed");
      await signIn("root", "root-secret");
      await open("/digest");
      await press(".acl button", "Edit ACL");
      await addEntry("digest:ann:password");
      await refused("Save", "Invalid digest entry");
      await press(".acl-entry:last-child button", "Remove");
      await addEntry("digest:ann");
      await page.type(".acl-entry:last-child input[type=password]", "pässword");
      await screenshot("digest");
      await submit("Save");
      await has(".acl td", `digest:ann:${createHash("sha256").update("ann:pässword").digest("base64")}`);
      await has(".acl td", "digest:old:unhashed");
      await signIn("ann", "pässword");
      await has("pre", "for ann");
    },
    async "a SASL user is asked before giving up access, which clears the page"() {
      await client.create("/own", "for bob");
      await client.setAcl("/own", 31, "sasl", "bob");
      await signIn("bob", "bob-secret");
      await has("#identity", "bob");
      await open("/own");
      await press(".acl button", "Edit ACL");
      await page.$eval(".acl-entry input", (input) => (input.value = "sasl:carol"));
      await refused("Save", "You would lose your own read and admin permissions");
      await confirm("Give up my own access");
      await submit("Save");
      await has("#trouble", "Permission denied");
      assert.doesNotMatch(await textOf("main"), /bob/);
    },
    async "a write is sent once, and its failure says whether it may have been applied"() {
      await client.create("/lost", "first");
      await open("/lost");
      await enter("mine");
      let writes = 0;
      intercept(route("change"), (sent) => ((writes += 1), sent.abort()));
      await refused("Save", "may have been applied");
      await page.waitForResponse(route("znode"));
      assert.equal(writes, 1);
      intercept(route("change"), (sent) => sent.respond({ status: 503, body: '{"error": "No leader"}' }));
      await refused("Save", "Not applied. No leader");
    },
    async "errors name their cause"() {
      await open("/zookeeper");
      await press(".data button", "New child");
      await page.type("dialog input", "😀");
      await refused("Create", "emoji");
      await page.$eval("dialog input", (input) => (input.value = "large"));
      for (const length of [1_050_000, 1_200_000]) {
        await page.$eval("dialog textarea", (area, count) => (area.value = `${"x".repeat(99)}\n`.repeat(count / 100)), length);
        await refused("Create", "must fit within jute.maxbuffer");
      }
    },
    async "errors name the parent that causes them"() {
      for (const path of ["/sealed", "/sealed/leaf", "/sealed/tree", "/sealed/tree/leaf"]) {
        await client.create(path);
      }
      await client.setAcl("/sealed", 1, "world", "anyone");
      const cases = [
        ["/sealed/leaf", "Delete", "Permission denied by the ACL: /sealed"],
        ["/sealed/tree", "Delete all", "Permission denied by the ACL: /sealed"],
        ["/sealed", "Create", "Permission denied by the ACL: /sealed", "new"],
        ["/sealed/leaf", "Create", "Znode does not exist: /sealed/leaf/absent", "absent/new"],
      ];
      for (const [path, verb, message, name] of cases) {
        await open(path);
        await press(".data button", name ? "New child" : "Delete");
        await (name ? page.type("dialog input", name) : has("dialog", "permanently deletes"));
        await refused(verb, "Not applied");
        assert.equal(await textOf("dialog .bad"), `Not applied. ${message}`);
        await press("dialog button", "Cancel");
      }
    },
    async "only one dialog opens, and Back closes it"() {
      await client.create("/parent");
      await client.create("/parent/child");
      await open("/parent");
      await (await find(".data button", "Delete")).evaluate((button) => (button.click(), button.click()));
      await has("dialog", "2 znodes");
      assert.equal((await page.$$("dialog")).length, 1);
      await page.goBack();
      await gone("dialog");
    },
    async "an interrupted deletion is summarized"() {
      await client.create("/large");
      for (let number = 0; number < 1100; number += 1) {
        await client.create(`/large/${number}`);
      }
      await open("/large");
      await press(".data button", "Delete");
      await has("dialog", "1,101 znodes");
      intercept(route("change"), async (sent) => {
        await page.keyboard.press("Escape");
        await page.waitForFunction(() => !document.querySelector("dialog"));
        await sent.continue();
      });
      await press("dialog button.main", "Delete all");
      await has("#outcome", "Stopped after deleting 1,000 znodes");
      await has(".list p", "100 children");
    },
  },
  reset,
);
