/** The sign-in dialog, and the identity in the header. A user counts as signed in only once the password is verified. */

import { identify } from "./api.js";
import { dialog } from "./dialog.js";
import { byId, fill, make } from "./dom.js";
import { visible } from "./format.js";

const button = byId("identity");
const notice = byId("unverified");

let currentUser = "";

/** The user's password, until it has been verified. @type {string | null} */
export let unverifiedPassword = null;

/** The name for a user who has not entered a password. */
let defaultName = "Anonymous";

/**
 * Shows the identity of a client certificate, which the browser presents without a sign-in.
 * @param {string[]} identities
 */
export function showCertificate(identities) {
  defaultName = visible(identities.findLast((identity) => identity.startsWith("x509:")) ?? "Anonymous");
  if (currentUser === "") {
    showIdentity(false);
  }
}

/** @param {boolean} isVerified */
export function showIdentity(isVerified) {
  const isPending = currentUser !== "" && !isVerified;
  if (!isPending) {
    unverifiedPassword = null;
  }
  fill(button, isPending ? "Unverified" : currentUser || defaultName);
  byId("sign-out").hidden = currentUser === "";
  notice.hidden = !isPending;
  notice.textContent = `The password for ${currentUser} matches no superuser or SASL user, and may be wrong. To verify a digest password, open a znode that requires it.`;
}

/** @param {() => void} onChange is called once the credentials have changed */
export function signIn(onChange) {
  const user = make("input", { name: "user", autocomplete: "username", autofocus: true });
  const password = make("input", {
    name: "password",
    type: "password",
    autocomplete: "current-password",
  });
  const parts = [
    make(
      "p",
      { class: "soft" },
      "Sign in as a digest user or a SASL password user. The credentials are discarded when this page is closed.",
    ),
    make("label", {}, "User", user),
    make("label", {}, "Password", password),
  ];
  dialog("Sign in", "Sign in", parts, async () => {
    await switchUser(user.value, password.value);
    onChange();
    return {};
  });
}

/**
 * @param {string} name is empty to sign out
 * @param {string} password
 */
export async function switchUser(name, password) {
  const isVerified = await identify(name, password);
  currentUser = visible(name);
  unverifiedPassword = password;
  showIdentity(isVerified);
}
