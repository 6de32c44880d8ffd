/** Uses each page of the console as a visitor does. */

import assert from "node:assert/strict";

import { client, enter, go, gone, has, open, page, press, request, run, screenshot, signIn, submit, textOf, url } from "./harness.js";

const znode = (path) => page.evaluate(async (it) => (await fetch(`api/znode?path=${it}`)).json(), path);
const save = () => submit("Save");
const identity = () => textOf("#identity");

await run({
  async "the overview tells how it is"() {
    await page.goto(new URL("/", url));
    await has(".verdict", "standalone server is serving");
    await has(".tiles strong", "/s");
    await has(".tiles span", "Writes by this server's clients");
    await has(".tiles span", "Transactions on this server");
    // The first sample yields a count, but no rate.
    const points = await page.$$eval(".tiles polyline", (lines) => lines.map((line) => line.points.length));
    assert.equal(points[0], points.at(-1) - 1);
  },
  async "a visitor browses from the root to a value"() {
    await press("nav a", "Znodes");
    await press(".children a", "app");
    await press(".children a", "config");
    await has("pre", '"retries": 12345678901234567890');
    await press(".tabs button", "Hex");
    await has("pre", "7b 22 72");
  },
  async "a change arrives by itself"() {
    await go("#/tree/live");
    await has("pre", "before");
    await client.set("/live", "after");
    await has("pre.news", "after");
  },
  async "a search finds names"() {
    await page.keyboard.press("/");
    await page.keyboard.type("CONF");
    await page.keyboard.press("Enter");
    await has(".paths a", "/app/config");
  },
  async "markup and scripts in names and values are text"() {
    await go("#/tree/markup");
    await press(".children a", "<img src=x onerror=alert(1)>");
    await has(".way", "<img src=x onerror=alert(1)>");
    await has("pre", "<script>alert(2)</script>");
    await has("pre", "\\u{202e}");
    assert.equal(await page.$("main img, main script"), null);
  },
  async "thousands of children come in pages, and a part of a name finds one"() {
    await go("#/tree/many");
    await has(".list p", "3,000 children");
    assert.equal((await page.$$(".children li")).length, 200);
    await press(".list button", "Next");
    await has(".pager", "201–400 of 3,000");
    await page.type(".list input", "n-2999");
    await page.waitForFunction(() => document.querySelectorAll(".children li").length === 1);
  },
  async "a session leads to what it owns"() {
    await go("#/tree/app/owned");
    await press(".facts a", "0x");
    await has(".paths a", "/app/owned");
  },
  async "unreadable subtrees are marked"() {
    await go("#/search/config");
    await has("main p", "Skipped 1 subtree that you cannot read");
    await go("#/tree/");
    await has(".children a", "private");
    const marked = await page.$$eval(".children a:has(.warn)", (links) => links.map((link) => link.textContent));
    assert.deepEqual(marked, ["privateno access"]);
  },
  async "a wrong password is not shown as signed in"() {
    for (const user of ["änn", "super"]) {
      await signIn(user, "wrong");
      await has(".children a", "private");
      assert.equal(await identity(), "Unverified");
      await has("#unverified:not([hidden])", `${user} matches no superuser`);
    }
    await screenshot("unverified");
    await signIn("super", "secret");
    assert.equal(await identity(), "super");
    await gone("#unverified");
    await press("header button", "Sign out");
    assert.equal(await identity(), "Anonymous");
  },
  async "replacing valid JSON with invalid JSON needs confirmation"() {
    await open("/app/config");
    await enter('{"valid": 1}');
    await save();
    await has("pre", "valid");
    await enter('{"truncated": ');
    await press("dialog button.main", "Save");
    await has("dialog .bad", "the new value is not");
    assert.equal(atob((await znode("/app/config")).data), '{"valid": 1}');
    await screenshot("json");
    await page.click("dialog .check:not([hidden]) input");
    await save();
    await has("pre", "truncated");
  },
  async "who may not read is told so, and can say who it is"() {
    await go("#/tree/private");
    await has("#trouble", "Permission denied by the ACL");
    await press("#trouble button", "Sign in");
    await page.type("dialog input[name=user]", "änn");
    await page.type("dialog input[name=password]", "pässword");
    await press("dialog button.main", "Sign in");
    await has("pre", "only for änn");
    await has("#identity", "änn");
  },
  async "a visitor changes, creates and deletes as its ACLs allow"() {
    await press(".data button", "Edit");
    await page.$eval("dialog textarea", (area) => (area.value = "neu: ü"));
    await press("dialog button.main", "Save");
    await has("pre", "neu: ü");
    await press(".data button", "New child");
    await page.type("dialog input", "child");
    await press("dialog button.main", "Create");
    await has(".way", "child");
    await press(".data button", "Delete");
    await press("dialog button.main", "Delete");
    await has("#outcome", "Deleted /private/child.");
    await has(".absent", "does not exist");
    await gone("#trouble");
    await go("#/tree/locked");
    await press(".data button", "Edit");
    await press("dialog button.main", "Save");
    await has("dialog .bad", "Permission denied by the ACL");
    await press("dialog button", "Cancel");
  },
  async "gzip data is decompressed"() {
    await open("/gzip");
    await has("pre", '"zipped": true');
  },
  async "a search finds paths"() {
    await go(`#/search/${encodeURIComponent("/app/CONF")}`);
    await has(".paths a", "/app/config");
  },
  async "a lock lists its holder first, with the client's address"() {
    await open("/app/lock");
    await has(".lock tbody tr:first-child", "holder0000000000");
    await has(".lock tbody tr:first-child", "127.0.0.1:");
    await has(".lock tbody tr:last-child", "waiter0000000001");
    await screenshot("lock");
    await open("/app/owned");
    await has(".lock", "127.0.0.1:");
    assert.ok(!(await page.$eval(".data", (data) => data.textContent)).includes("New child"));
  },
  async "an ACL is edited"() {
    await open("/live");
    await press(".acl button", "Edit ACL");
    await page.click(".acl-entry input[value=w]");
    await press("dialog button", "Add entry");
    await page.keyboard.type("nonsense:x");
    await press("dialog button.main", "Save");
    await has("dialog .bad", "Invalid ACL");
    await page.$eval(".acl-entry:last-child input", (input) => (input.value = "ip:10.0.0.0/8"));
    await screenshot("acl");
    await save();
    assert.deepEqual((await znode("/live")).acl, [
      { scheme: "world", id: "anyone", permissions: "cdra" },
      { scheme: "ip", id: "10.0.0.0/8", permissions: "r" },
    ]);
  },
  async "a subtree is previewed and deleted"() {
    await open("/many");
    await press(".data button", "Delete");
    await has("dialog", "3,001 znodes");
    await screenshot("delete");
    await press("dialog button.main", "Delete all");
    await has("#outcome", "Deleted /many: 3,001 znodes.");
  },
  async "quotas are seen"() {
    await go("#/quotas/");
    await has("td", "/app");
  },
  async "the logs tell the history of a znode"() {
    await go("#/tree/live");
    await has("pre", "after");
    await press("summary", "History");
    await has(".changes", "before");
  },
  async "the timeline leads to the cause of a session's end"() {
    await go("#/events/");
    await has(".timeline", "server started");
    await page.type("main input", "127.0.0.1\n");
    await has(".timeline", "user=digest:<img src=x onerror=alert(3)>");
    await page.$$eval(".timeline tr", (rows) => rows.find((row) => row.textContent.includes("<img")).querySelector("a").click());
    await has(".facts", "the client closed the session");
    await screenshot("ended-session");
  },
  async "watches are shown with their kinds"() {
    await go(`#/tree/markup/${encodeURIComponent("<img src=x onerror=alert(1)>")}`);
    await has(".paths li", "persistent recursive on /markup");
    await press(".paths a", "0x");
    await has(".paths li", "/gzip persistent");
    assert.ok(!(await page.$eval("main", (main) => main.textContent)).includes("/absent"));
    await signIn("super", "secret");
    await has(".paths li", "/absent one-time data, znode does not exist");
    await screenshot("watches");
    await page.reload();
  },
  async "only a superuser sees a session's requests, whose paths are text"() {
    await has(".paths li", "/gzip persistent");
    assert.ok(!(await page.$eval("main", (main) => main.textContent)).includes("alert(4)"));
    await signIn("super", "secret");
    await has("main td", "/<img src=x onerror=alert(4)>");
    assert.equal(await page.$("main img"), null);
    await screenshot("requests");
    await page.reload();
  },
  async "nothing sticks out at any size, in light and dark"() {
    const sizes = { desk: [1440, 900], tablet: [820, 1180], phone: [390, 844] };
    const places = { overview: "#/", znode: "#/tree/app/lock", sessions: "#/sessions/", events: "#/events/127.0.0.1" };
    for (const [size, [width, height]] of Object.entries(sizes)) {
      await page.setViewport({ width, height });
      for (const value of ["light", "dark"]) {
        await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value }]);
        for (const [name, place] of Object.entries(places)) {
          await go(place);
          await page.waitForFunction(() => document.querySelectorAll("main a, main strong").length > 1);
          await page.waitForNetworkIdle({ idleTime: 200 });
          const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
          assert.ok(excess <= 0, `${name} is ${excess} pixels too wide for a ${size}`);
          const lastLink = await page.$eval("nav a:last-child", (link) => link.getBoundingClientRect().right);
          assert.ok(lastLink <= width, `the navigation does not fit on a ${size}`);
          await screenshot(`${name}-${size}-${value}`);
        }
      }
    }
  },
  async "hidden details are explained"() {
    await go("#/sessions/");
    await has("td", "digest:änn");
    await request("hide the details");
    await has("#trouble", "Only a superuser");
    await go("#/");
    await has("main p", "Some details are hidden");
    await has(".tiles", "Znodes");
    await screenshot("hidden");
    await open("/app/lock");
    await has(".lock tbody tr:first-child", "visible to superusers");
  },
});
