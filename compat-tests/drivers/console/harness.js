/**
 * What the browser tests share. A test runs as: node SCRIPT BROWSER URL [FOLDER], and saves screenshots in the folder.
 * It sends requests to the Rust test as lines of JSON on standard output, and reads each reply from standard input.
 */

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";

import { launch } from "puppeteer-core";

export const [, , executablePath, url, folder] = process.argv;
// The test generates its own certificate authority.
const browser = await launch({ executablePath, acceptInsecureCerts: true, args: ["--no-sandbox", "--disable-gpu"] });
export const page = await browser.newPage();
page.setDefaultTimeout(20_000);

const troubles = [];
page.on("pageerror", (error) => troubles.push(String(error)));
page.on("console", (message) => {
  // The browser logs each failed request as an error.
  if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) {
    troubles.push(message.text());
  }
});

/** Answers the next question about a draft. */
let onQuestion = null;
page.on("dialog", async (dialog) => {
  if (dialog.type() === "beforeunload") {
    await dialog.accept();
  } else if (dialog.type() === "confirm" && onQuestion) {
    await onQuestion(dialog);
  } else {
    troubles.push(`an unexpected dialog opened: ${dialog.message()}`);
    await dialog.dismiss();
  }
});

/** Runs `action`, which must make the page ask whether to discard a draft. */
export async function answerDiscard(isAccepted, action) {
  const answered = new Promise((done, fail) => {
    onQuestion = (dialog) => done(isAccepted ? dialog.accept() : dialog.dismiss());
    AbortSignal.timeout(page.getDefaultTimeout()).onabort = () => fail(new Error("the page did not ask"));
  });
  await Promise.all([answered, action()]).finally(() => (onQuestion = null));
}

const input = createInterface({ input: process.stdin });

/** Has the Rust test perform an action, and returns its reply. */
export async function request(action, fields = {}) {
  console.log(JSON.stringify({ action, ...fields }));
  return JSON.parse(...(await once(input, "line")));
}

const hex = (data) => Buffer.from(data).toString("hex");

/** A client on the ZooKeeper port. */
export const client = {
  create: (path, data = "", flags = 0) => request("create", { path, data: hex(data), flags }),
  /** Creates numbered znodes whose values are "value of PATH", and returns their paths. */
  createMany: (path, count, flags = 0) => request("create many", { path, count, flags }),
  set: (path, data) => request("set", { path, data: hex(data) }),
  delete: (path) => request("delete", { path }),
  /** Replaces the ACL with one entry. */
  setAcl: (path, permissions, scheme, id) => request("acl", { path, permissions, scheme, id }),
  async get(path) {
    const data = await request("get", { path });
    return data === null ? null : Buffer.from(data, "hex");
  },
};

export const go = (place) => page.evaluate((to) => (location.hash = to), place);
export const textOf = (selector) => page.$$eval(selector, (all) => all.map((found) => found.textContent).join("\n"));
export const find = (selector, text) =>
  page.waitForFunction(
    (where, what) => [...document.querySelectorAll(where)].find((found) => found.checkVisibility() && found.textContent.includes(what)),
    {},
    selector,
    text,
  );
export const has = async (selector, text) => void (await find(selector, text));
export const gone = (selector) => page.waitForSelector(selector, { hidden: true });
export const press = async (selector, text) => (await find(selector, text)).asLocator().click();
export const screenshot = async (name) => folder && page.screenshot({ path: join(folder, `${name}.png`) });

export async function open(path) {
  await go(`#/tree${path}`);
  await page.waitForFunction((to) => document.querySelector(".way a[aria-current]")?.hash === to, {}, `#/tree${path}`);
}

export async function submit(verb) {
  await press("dialog button.main", verb);
  await gone("dialog");
}

/** Submits a dialog, and waits for its error message. */
export async function refused(verb, message) {
  await press("dialog button.main", verb);
  await has("dialog .bad", message);
}

/** Opens the editor and replaces its text. */
export async function enter(text) {
  await press(".data button", "Edit");
  await page.$eval("dialog textarea", (area, value) => (area.value = value), text);
}

export async function signIn(user, password) {
  await page.click("#identity");
  await page.type("dialog input[name=user]", user);
  await page.type("dialog input[name=password]", password);
  await submit("Sign in");
}

/** Returns the content of the file that `action` downloads. */
export async function downloaded(action) {
  const downloadPath = await mkdtemp(join(import.meta.dirname, "download-"));
  const session = await browser.target().createCDPSession();
  await session.send("Browser.setDownloadBehavior", { behavior: "allowAndName", downloadPath, eventsEnabled: true });
  const completed = new Promise((done, fail) => {
    session.on("Browser.downloadProgress", ({ state, guid }) => state === "completed" && done(guid));
    AbortSignal.timeout(page.getDefaultTimeout()).onabort = () => fail(new Error("no download"));
  });
  const [name] = await Promise.all([completed, action()]);
  return readFile(join(downloadPath, name));
}

/** Matches the requests of one route of the API. */
export const route = (name) => (sent) => new URL(sent.url()).pathname.endsWith(`/api/${name}`);

let fault = null;
page.on("request", (sent) => (fault?.matches(sent) ? fault.handle(sent) : sent.continue()));
await page.setRequestInterception(true);

/** Passes the matching requests to `handle` instead of the server, until the next call or step. */
export function intercept(matches, handle) {
  fault = matches && { matches, handle };
}

/** Runs all steps, and fails if any of them does. `prepare` runs before each. */
export async function run(steps, prepare = () => {}) {
  for (const [name, step] of Object.entries(steps)) {
    try {
      await prepare();
      await step();
      assert.deepEqual(troubles, []);
      console.log(`done: ${name}`);
    } catch (error) {
      console.log(`FAILED: ${name}: ${error.stack}`);
      await screenshot(`failed ${name}`);
      process.exitCode = 1;
    }
    troubles.length = 0;
    intercept(null);
  }
  input.close();
  await browser.close();
}

/** Loads the console afresh, as an anonymous user. */
export async function reset() {
  await page.goto("about:blank");
  await page.goto(url);
}
