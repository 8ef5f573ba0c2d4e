// @ts-check
// The first steps, and where the manual is. The console links to no other site, so it works without the internet.

import { openDialog } from "./dialog.js";
import { h, withCode } from "./dom.js";
import { live } from "./live.js";

/** @type {(title: string, ...text: unknown[]) => HTMLElement} */
const topic = (title, ...text) => h("section", {}, h("h3", {}, title), h("p", {}, text));

/** @param {{ region: string, manages_keys: boolean }} session */
export function openHelp({ region, manages_keys: isOperator }) {
  const view = /** @type {{ members: { self: boolean, s3?: string }[] } | null} */ (live.view);
  const endpoint = view?.members.find((one) => one.self)?.s3;
  /** @type {(title: string, page: string) => HTMLElement} */
  const link = (title, page) => h("a", { href: `/console/${page}`, on: { click: () => dialog.close() } }, title);
  const dialog = openDialog("Help",
    topic("Store files", "Create a bucket on ", link("Buckets", "buckets"), ", and drop files on its page. Share makes a link that expires."),
    topic("Connect a program", isOperator ? ["Give it a key of its own from ", link("Keys", "keys")] : "Give it an access key",
      withCode(`, the region \`${region}\` and ${endpoint ? `the endpoint \`${endpoint}\`` : "the address of the S3 port"}.`)),
    isOperator && topic("Let people in", "Give each a password and policies on ", link("Users", "users"), ". ", link("Why refused?", "why"), " explains a refused request."),
    topic("When something breaks", "The top of the Overview says what broke, what is at risk, and what to do."),
    topic("Find anything", withCode("Press `/` or Ctrl-K, or choose Find.")),
    topic("The manual", withCode("It is the folder `docs` of the source, which the Debian package installs as `/usr/share/doc/holdfast/manual`. `holdfast --help` lists the commands.")));
}
