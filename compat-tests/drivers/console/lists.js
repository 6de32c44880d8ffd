/** Checks that every item of a long list can be reached. */

import assert from "node:assert/strict";

import { client, downloaded, find, go, gone, has, open, page, press, request, reset, run, screenshot, signIn, submit, textOf } from "./harness.js";

const EPHEMERAL = 1;

const items = (selector) => page.$$eval(selector, (all) => all.map((found) => found.textContent));

/** Presses a button of a list's pager, and waits for the range that it then shows. */
async function turn(list, label, range) {
  await press(`.${list}-pages .pager button`, label);
  await has(`.${list}-pages .pager`, range);
}

/** Returns the items of a list with two pages. */
async function readBothPages(list, selector, total) {
  await has(`.${list}-pages .pager`, `1–200 of ${total}`);
  const first = await items(`.${list}-pages ${selector}`);
  await turn(list, "Next", `201–${total} of ${total}`);
  return [...first, ...(await items(`.${list}-pages ${selector}`))];
}

await run(
  {
    async "sessions continue, and Back returns to the same page and position"() {
      const ids = await request("open sessions", { count: 213 });
      await go("#/sessions/");
      const listed = await readBothPages("sessions", "td a", 214);
      assert.deepEqual(listed.slice(1), ids);
      await screenshot("sessions");
      await turn("sessions", "Previous", "1–200");
      await turn("sessions", "Last", "15–214");
      await (await find("td a", ids[150])).scrollIntoView();
      const top = await page.evaluate(() => scrollY);
      assert.ok(top > 1000);
      await press("td a", ids[150]);
      await has("main h2", "Ephemeral znodes");
      await page.goBack();
      await has(".pager", "15–214");
      await page.waitForFunction((expected) => Math.abs(scrollY - expected) <= 1, {}, top);
    },
    async "a session's ephemerals and watches continue"() {
      await client.create("/owned");
      const paths = await client.createMany("/owned/e-", 301, EPHEMERAL);
      await request("watch", { paths });
      await signIn("root", "root-secret");
      await open(paths[0]);
      await press(".facts a", "0x");
      assert.deepEqual(await readBothPages("ephemerals", "li a", 301), paths);
      assert.deepEqual(await readBothPages("watches", "li a", 301), paths);
      await has(".ephemerals-pages .pager", "201–301");
      assert.doesNotMatch(await textOf("main"), /ACLs hide/);
    },
    async "a folded row leads to each of its sessions, and so does an expired session's ID"() {
      const ids = await request("abandon sessions", { count: 6 });
      await go("#/events/");
      await press(".timeline summary", "6 sessions");
      await page.waitForResponse((response) => response.url().includes("/api/events"));
      await page.waitForResponse((response) => response.url().includes("/api/events"));
      assert.deepEqual(await items(".timeline details[open] a"), ids);
      await screenshot("folded");
      await press(".timeline details[open] a", ids[2]);
      await has("main h1", ids[2]);
      await page.goBack();
      await has(".timeline details[open] a", ids[3]);
      await go("#/sessions/");
      await page.locator("main input[placeholder^=Filter]").fill(` ${ids[3]} `);
      await press(".unmatched a", ids[3]);
      await has("main p", "This session is not open");
      await has(".facts dt", "ause");
    },
    async "a search continues, ranks an exact name first, and accepts pasted text"() {
      await client.create("/shop");
      const others = await client.createMany("/shop/a-orders-", 250);
      await client.create("/shop/orders");
      await go("#/search/orders");
      assert.deepEqual(await readBothPages("results", "li", 251), ["/shop/orders", ...others]);
      for (const text of [" orders ", "/shop/orders/", " /shop/orders"]) {
        await go("#/");
        await gone(".paths");
        await go(`#/search/${encodeURIComponent(text)}`);
        await has(".paths li", "/shop/orders");
        assert.equal((await items(".paths li"))[0], "/shop/orders");
        assert.equal(await page.$(".unmatched"), null);
      }
      await client.create("/shop/orders-old");
      await go(`#/search/${encodeURIComponent("/shop/orders/")}`);
      await has("main q", "/shop/orders/");
      await has("main [role=status]", "1 found");
    },
    async "a page beyond the end of a shrinking list gives way to the last page"() {
      await client.create("/queue");
      const paths = await client.createMany("/queue/n-", 201);
      await open("/queue");
      await turn("children", "Next", "201–201");
      await client.delete(paths.at(-1));
      await has(".children-pages a", paths[199].split("/").at(-1));
    },
    async "the first and the last value of a deleted subtree of 20,000 znodes are reached"() {
      await client.create("/big");
      const paths = await client.createMany("/big/n-", 20_000);
      const [first, last] = [paths[0], paths.at(-1)];
      await open("/big");
      await press(".data button", "Delete");
      await has("dialog", "20,001 znodes");
      await submit("Delete all");
      await has(".absent", "does not exist");
      await press("summary", "History");
      await has(".pager", "1–200 of 40,002");
      await turn("history", "Next", "201–400 of 40,002");
      await turn("history", "Last", "39,803–40,002 of 40,002");
      await screenshot("history-pages");
      const entry = await find(".changes li", `${first} created`);
      assert.equal(String(await downloaded(async () => (await entry.$("button")).click())), `value of ${first}`);
      await press(".changes li a", first);
      await has(".way", first.split("/").at(-1));
      await page.goBack();
      await has(".pager", "39,803–40,002 of 40,002");
      await page.type("header input", `${last}/ \n`);
      await press(".unmatched a", last);
      await has(".absent", "does not exist");
      await press("summary", "History");
      await has(".changes li", "deleted");
      await has(".changes code", `value of ${last}`);
    },
  },
  reset,
);
