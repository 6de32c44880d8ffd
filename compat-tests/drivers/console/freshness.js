/** Checks that every page is current, or says that it is not. */

import assert from "node:assert/strict";

import { client, find, go, gone, has, intercept, open, page, press, request, reset, route, run, screenshot, textOf } from "./harness.js";

const EPHEMERAL_SEQUENTIAL = 3;

const isApi = (sent) => sent.url().includes("/api/");
const fail = (sent) => sent.respond({ status: 503, body: '{"error": "Overloaded"}' });
const color = (selector) => page.$eval(selector, (element) => getComputedStyle(element).color);

/** Reports how long the page takes to show what `wait` waits for. */
async function timeRecovery(wait) {
  const started = performance.now();
  await wait();
  await gone("#trouble");
  await request("recovered", { ms: Math.round(performance.now() - started) });
}

/** Returns the number of requests for a route while the page polls the server three times. */
async function countRequests(name) {
  let count = 0;
  intercept(route(name), (sent) => ((count += 1), sent.continue()));
  for (let poll = 0; poll < 3; poll += 1) {
    await page.waitForResponse(route("overview"));
  }
  return count;
}

await run(
  {
    async "a frozen server is not shown as healthy"() {
      await has(".verdict.good", "serving");
      const green = await color(".verdict");
      await request("freeze");
      try {
        await has("#trouble", "did not respond in time");
        await has("#trouble", "last updated");
        assert.notEqual(await color(".verdict"), green);
        await screenshot("frozen");
      } finally {
        await request("resume");
      }
      await timeRecovery(() => gone(".outdated"));
      assert.equal(await color(".verdict"), green);
    },
    async "a lock's holder is current soon after an outage that lost requests"() {
      await client.create("/lock");
      const first = await client.create("/lock/lock-", "", EPHEMERAL_SEQUENTIAL);
      await client.create("/lock/lock-", "", EPHEMERAL_SEQUENTIAL);
      await open("/lock");
      await has(".lock tr", "holder0000000000");
      intercept(isApi, () => {});
      await client.delete(first);
      await has("#trouble", "last updated");
      intercept(null);
      await timeRecovery(() => has(".lock tr", "holder0000000001"));
    },
    async "failed first loads are retried"() {
      await client.create("/retried");
      await client.create("/retried/child");
      for (const name of ["znode", "children"]) {
        await reset();
        intercept(route(name), fail);
        await open("/retried");
        await has("#trouble", "Overloaded. Retrying automatically.");
        intercept(null);
        await timeRecovery(() => has(".children a", "child"));
      }
    },
    async "losing access clears the page, and is not retried"() {
      await client.create("/closed", "secret value");
      await client.create("/closed/secret-name");
      await open("/closed");
      await has(".children a", "secret-name");
      await press("summary", "History");
      await has(".changes", "secret value");
      await client.setAcl("/closed", 16, "world", "anyone");
      await has("#trouble", "Permission denied");
      assert.doesNotMatch(await textOf("main"), /secret|cdrwa|anyone/);
      assert.equal(await countRequests("znode"), 0);
      await client.setAcl("/closed", 31, "world", "anyone");
      await press("#trouble button", "Retry");
      await has("pre", "secret value");
    },
    async "a refresh keeps the selection, the focus and scroll positions"() {
      await client.create("/kept", "line\n".repeat(300));
      for (let number = 10; number < 70; number += 1) {
        await client.create(`/kept/${number}`);
      }
      await open("/kept");
      await (await find(".children a", "40")).focus();
      await page.evaluate(() => {
        getSelection().selectAllChildren(document.activeElement);
        document.querySelector("pre").scrollTop = 500;
      });
      await client.create("/kept/00");
      await client.set("/kept/41", "12345");
      await has(".list p", "61 children");
      await client.set("/kept/42", "1234567");
      await has(".children a", "7 bytes");
      const state = () => [getSelection().toString().trim(), document.activeElement.textContent, document.querySelector("pre").scrollTop];
      assert.deepEqual(await page.evaluate(state), ["40", "40", 500]);

      await go("#/sessions/");
      await press("td a", "0x");
      await (await find(".paths a", "/lock/")).focus();
      await client.create("/a-first", "", EPHEMERAL_SEQUENTIAL);
      await has(".paths a", "/a-first");
      assert.match(await page.evaluate(() => document.activeElement.textContent), /^\/lock\//);
    },
    async "a filter stays visible while it applies, and survives Back"() {
      await client.create("/filtered");
      for (const name of "abcdefghijkl") {
        await client.create(`/filtered/${name}`);
      }
      await open("/filtered");
      await has(".list p", "12 children");
      await page.type(".list input", "c");
      await gone(".children li:nth-child(2)");
      await press(".children a", "c");
      await has(".list p", "No children");
      await client.delete("/filtered/a");
      await page.goBack();
      await has(".list p", "11 children");
      assert.deepEqual(await page.$eval(".list input", (input) => [input.value, input.hidden]), ["c", false]);
      assert.equal(await textOf(".children a"), "c");
    },
    async "a search runs on request, and shows its age"() {
      await page.type("header input", "needle\n");
      await has("main p", "No matches");
      await client.create("/needle");
      assert.equal(await countRequests("search"), 0);
      await has(".query", "s ago");
      await page.type("header input", "\n");
      await has(".paths a", "/needle");
    },
    async "abandoned queries are cancelled"() {
      const cases = [
        ["search", () => go("#/search/a"), () => open("/kept")],
        ["history", () => press("summary", "History"), () => press("summary", "History")],
        ["subtree", () => press(".data button", "Delete"), () => page.keyboard.press("Escape")],
      ];
      for (const [name, start, abandon] of cases) {
        intercept(route(name), () => {});
        const [sent] = await Promise.all([page.waitForRequest(route(name)), start()]);
        const failed = new Promise((done, reject) => {
          page.on("requestfailed", (other) => other === sent && done());
          AbortSignal.timeout(page.getDefaultTimeout()).onabort = () => reject(new Error(`${name} continues`));
        });
        await Promise.all([failed, abandon()]);
        await has(".list p", "children");
      }
    },
    async "typed addresses and similar names work"() {
      await client.create("/names");
      for (const name of ["100%", "a", "a ", " a", "a b", "a  b", "a\u00a0b"]) {
        await client.create(`/names/${name}`, `value of ${name}`);
      }
      await go("#/tree/names/100%");
      await has("pre", "value of 100%");
      await go("#/tree/names/");
      await has(".list p", "7 children");
      assert.deepEqual((await textOf(".children .name")).split("\n"), ["␣a", "100%", "a", "a␣", "a␣␣b", "a b", "a\\u{a0}b"]);
    },
    async "registrations are not shown as a lock"() {
      await client.create("/workers");
      await client.create("/workers/worker-", "", EPHEMERAL_SEQUENTIAL);
      await open("/workers");
      await has(".lock h2", "Sequential children");
      assert.doesNotMatch(await textOf(".lock"), /holder/);
    },
    async "a lock's age does not depend on the browser's clock"() {
      await page.evaluate(() => {
        const { now } = Date;
        Date.now = () => now() - 600_000;
      });
      await open("/lock");
      await page.waitForFunction(() => /^\d+ (s|min)/.test(document.querySelector(".lock td:last-child")?.textContent));
    },
    async "both limits are shown, and a hard one is marked as not enforced"() {
      await client.create("/zookeeper/quota/names");
      await client.create("/zookeeper/quota/names/zookeeper_limits", "count=2,bytes=-1=;countHardLimit=3");
      await client.create("/zookeeper/quota/names/zookeeper_stats", "count=8,bytes=0");
      await go("#/quotas/");
      await has("td", "8 of 2 (soft limit)  exceeded by 6");
      await has("td", "8 of 3 (hard limit)  exceeded by 5");
      await has("main p", "enforceQuota=true");
      await screenshot("quotas");
    },
  },
  reset,
);
