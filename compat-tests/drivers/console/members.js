/** Checks what an observer's console says about the other members. Only the observer has enforceQuota=true. */

import assert from "node:assert/strict";

import { enter, go, has, open, page, press, request, reset, run, screenshot, signIn, submit, textOf } from "./harness.js";

/** How long a request waits for a member that does not respond. */
const MEMBER_TIMEOUT_MS = 3000;

/** Returns the words of the tables that are spread over several lines. */
function findBrokenWords() {
  const broken = [];
  for (const table of document.querySelectorAll("table")) {
    const texts = document.createTreeWalker(table, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
      for (const word of texts.currentNode.data.matchAll(/\w+/g)) {
        const range = new Range();
        range.setStart(texts.currentNode, word.index);
        range.setEnd(texts.currentNode, word.index + word[0].length);
        if (range.getClientRects().length > 1) {
          broken.push(word[0]);
        }
      }
    }
  }
  return broken;
}

/** Returns the time between the first and the last response to three viewers that ask at once. */
async function measureSpread() {
  const view = (viewer) => fetch(`api/overview?viewer=${viewer}`).then(() => performance.now());
  const times = await Promise.all([1, 2, 3].map(view));
  return Math.max(...times) - Math.min(...times);
}

await run(
  {
    async "tables do not break inside words"() {
      await page.setViewport({ width: 900, height: 700 });
      await has("td", "observer");
      await screenshot("members");
      assert.deepEqual(await page.evaluate(findBrokenWords), []);
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    },
    async "the leader's enforceQuota counts"() {
      await go("#/quotas/");
      await has("main .warn", "Hard limits are not enforced");
    },
    async "an observer's console writes"() {
      await open("/limited");
      await enter("through the observer");
      await submit("Save");
      await has("pre", "through the observer");
    },
    async "a frozen member's watches are unknown, and its viewers do not wait for each other"() {
      await go(`#/sessions/${await request("session")}`);
      await has(".paths li", "/limited one-time children");
      await request("freeze");
      try {
        const [spread] = await Promise.all([page.evaluate(measureSpread), has("main h2", "Watches (unknown)")]);
        await has("main .warn", "Watches are missing for member");
        assert.ok(spread < MEMBER_TIMEOUT_MS - 500, `a viewer waited ${spread} ms longer than another`);
      } finally {
        await request("resume");
      }
    },
    async "a user whose record is gone is not shown as anonymous"() {
      await signIn("super", "secret");
      await open("/deleted");
      await press("summary", "History");
      await has(".changes li:first-child", "user digest:ann (unverified)");
      await has(".changes li:last-child", "anonymous");
      await request("restart");
      await press(".query button", "Refresh");
      await has(".changes li:first-child", "user unknown");
      assert.doesNotMatch(await textOf(".changes li:first-child"), /anonymous/);
    },
  },
  reset,
);
