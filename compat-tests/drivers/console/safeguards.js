/** Checks that the editors prevent lockouts, lost drafts and the deletion of unseen values. */

import assert from "node:assert/strict";

import { answerDiscard, client, downloaded, enter, gone, has, open, page, press, refused, reset, run, screenshot, signIn, submit, textOf } from "./harness.js";

const draft = () => page.$eval("dialog textarea", (area) => area.value);

/** Replaces the identity and the password of the ACL editor's last entry. */
const setEntry = (identity, password = "") =>
  page.$$eval(
    ".acl-entry:last-child input:not([type=checkbox])",
    (inputs, values) => inputs.forEach((input, at) => ((input.value = values[at]), input.dispatchEvent(new Event("input")))),
    [identity, password],
  );

await run(
  {
    async "an entry that nobody could sign in with is rejected"() {
      await client.create("/acl");
      await open("/acl");
      await press(".acl button", "Edit ACL");
      await press("dialog button", "Add entry");
      const cases = [
        ["digest:bob ", "secret", "the user name starts or ends with whitespace"],
        ["digest:bob", "secret ", "the password starts or ends with whitespace"],
        ["digest:", "secret", "the user name is empty"],
        ["sasl:bob ", "", "the user name starts or ends with whitespace"],
      ];
      for (const [identity, password, message] of cases) {
        await setEntry(identity, password);
        await refused("Save", message);
      }
      await setEntry("digest:bob", "secret");
      await submit("Save");
      await has(".acl td", "digest:bob:");
      await press(".acl button", "Edit ACL");
      await setEntry((await page.$eval(".acl-entry:last-child input", (input) => input.value)).replace("bob", "carol"));
      await refused("Save", "the hash belongs to another user name");
    },
    async "an ACL without an administrator needs its own confirmation"() {
      await client.create("/orphan");
      await signIn("root", "root-secret");
      await open("/orphan");
      await press(".acl button", "Edit ACL");
      await page.click(".acl-entry input[value=a]");
      await refused("Save", "Nobody would have the admin permission");
      await press("dialog .check", "Save without an administrator");
      await submit("Save");
      await page.waitForFunction(() => !document.querySelector(".acl tbody").textContent.includes("admin"));
    },
    async "Escape and Back ask before they discard a draft"() {
      await client.create("/draft", "stored");
      await open("/draft");
      await press(".data button", "Edit");
      await page.keyboard.press("Escape");
      await gone("dialog");
      await enter("edited");
      for (const dismiss of [() => page.keyboard.press("Escape"), () => page.keyboard.press("Escape"), () => page.evaluate(() => history.back())]) {
        await answerDiscard(false, dismiss);
        await page.waitForFunction(() => location.hash === "#/tree/draft");
        assert.equal(await draft(), "edited");
      }
      await answerDiscard(true, () => page.keyboard.press("Escape"));
      await gone("dialog");
      await enter("edited");
      await answerDiscard(true, () => page.evaluate(() => history.back()));
      await gone("dialog");
      await has("h1", "Overview");
    },
    async "a new child's ACL is shown, and only an administrator may copy the parent's"() {
      await client.create("/team");
      await client.setAcl("/team", 31, "sasl", "bob");
      await client.create("/shared");
      await client.setAcl("/shared", 15, "world", "anyone");
      await open("/shared");
      await press(".data button", "New child");
      assert.equal(await textOf("dialog select[name=acl] option"), "Open to everyone");
      await press("dialog button", "Cancel");
      await gone("dialog");
      await signIn("bob", "bob-secret");
      await open("/team");
      await press(".data button", "New child");
      await has(".new-acl td", "world:anyone");
      await page.type("dialog input", "child");
      await page.select("dialog select[name=acl]", "Same as the parent");
      await has(".new-acl td", "sasl:bob");
      await screenshot("new-child");
      await submit("Create");
      await has(".way", "child");
      await has(".acl td", "sasl:bob");
      assert.doesNotMatch(await textOf(".acl td"), /world/);
    },
    async "a private child needs an unverified password again"() {
      await client.create("/personal");
      await signIn("carol", "typo");
      await open("/personal");
      await press(".data button", "New child");
      await page.type("dialog input", "mine");
      await page.select("dialog select[name=acl]", "Only me");
      await page.type("dialog input[name=repeated]", "secret");
      await press("dialog button.main", "Create");
      await has("dialog .bad", "not the password that you signed in with");
      await page.locator("dialog input[name=repeated]").fill("typo");
      await submit("Create");
      await has(".acl td", "digest:carol");
    },
    async "a large conflicting value can be downloaded"() {
      const other = "line\n".repeat(180_000);
      await client.create("/large", "first");
      await open("/large");
      await enter("mine");
      await client.set("/large", other);
      await refused("Save", "Version conflict");
      await has("dialog pre", "truncated");
      assert.equal(String(await downloaded(() => press("dialog button", "Download"))), other);
    },
    async "deeply nested JSON is shown up to the limit"() {
      await client.create("/nested", "[".repeat(20_000) + "]".repeat(20_000));
      await open("/nested");
      await has("pre", "truncated");
      await has(".data button", "Download");
      await has(".data button", "Delete");
    },
    async "Delete all reports a changed value before it deletes anything"() {
      await client.create("/tree");
      // The deletion would reach the first child in its second batch.
      const [changed] = await client.createMany("/tree/n-", 1100);
      await open("/tree");
      await press(".data button", "Delete");
      await has("dialog", "1,101 znodes");
      await client.set(changed, "new");
      await refused("Delete all", `Not applied. A value was changed after the preview: ${changed}`);
      assert.notEqual(await client.get("/tree/n-01099"), null);
      await press("dialog .check", "Delete anyway");
      await submit("Delete all");
      await has("#outcome", "Deleted /tree: 1,101 znodes");
    },
  },
  reset,
);
