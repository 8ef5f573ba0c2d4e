// @ts-check
// The retention and the legal hold of one version. The node judges every change; this module only
// explains the lock, and asks before a change that bypasses it or cannot be undone.

import { at, send } from "./api.js";
import { confirm, field, h, put } from "./dom.js";
import { when } from "./format.js";
import { problemSheet, say } from "./notice.js";
import { button, formRow, select, timeInput } from "./versions.js";

/** @import { Lock, Retention, Version } from "./versions.js" */

/** @type {(lock: Lock) => Retention | undefined} */
export const activeRetention = ({ retention }) => (retention && Date.parse(retention.until) > Date.now() ? retention : undefined);

/**
 * What the user types to confirm a change of this version.
 * @type {(version: Version) => string}
 */
export const shortId = (version) => version.version_id.slice(0, 8);

/** @type {(bucket: string, version: Version, changed: () => void) => HTMLElement} */
export function lockSheet(bucket, version, changed) {
  const sheet = h("section", { class: "sheet", "aria-label": "Lock" }, h("h2", {}, "Lock"));
  if (version.version_id === "null") {
    sheet.append(h("p", {}, "This version was written without versioning, and cannot be locked. Restore it, and lock the copy."));
    return sheet;
  }
  const active = activeRetention(version);
  const asked = h("div");
  /** @type {(change: object, bypasses?: boolean) => Promise<void>} */
  const save = (change, bypasses) =>
    send("PUT", at(bucket, "lock", version.key), change, { query: { version_id: version.version_id, bypass_governance: bypasses || null } })
      .then(() => {
        say("The lock is saved.");
        changed();
      }, (problem) => put(asked, problemSheet(problem)));
  /** @type {(verb: string, detail: string, act: () => Promise<void>) => void} */
  const ask = (verb, detail, act) => put(asked, confirm({ question: `${verb}?`, detail, word: shortId(version), button: verb, refuse: "Cancel", act }));

  const mode = select(active?.mode === "compliance" ? ["compliance"] : ["governance", "compliance"], active?.mode);
  const time = timeInput(active?.until);
  const shownTime = time.value;
  const submit = () => {
    // The input drops milliseconds, which would shorten a retention whose time the user did not touch.
    const until = active && time.value === shownTime ? active.until : new Date(time.value).toISOString();
    const retention = { mode: mode.value, until };
    const bypasses = active?.mode === "governance" && (mode.value !== active.mode || Date.parse(until) < Date.parse(active.until));
    if (mode.value === "compliance") {
      ask("Lock in compliance mode", `Nobody, not even the root key, can delete this version before ${when(until)}, or shorten that time.`,
        () => save({ retention, confirm_compliance: true }, bypasses));
    } else if (bypasses) ask("Shorten the retention", "This bypasses governance mode.", () => save({ retention }, true));
    else save({ retention });
  };
  const remove = () => ask("Remove the retention", "This bypasses governance mode.", () => save({ remove_retention: true }, true));
  return put(sheet, [...sheet.children],
    h("p", {}, active ? `Retained in ${active.mode} mode until ${when(active.until)}.`
      : version.retention ? `The retention ended ${when(version.retention.until)}.` : "No retention."),
    formRow(submit, field("Mode", mode), field("Until (local time)", time), h("button", { class: "low" }, "Save the retention"),
      active?.mode === "governance" && button("Remove…", remove, "danger low")),
    h("div", { class: "row" }, h("p", { class: "grow" }, version.legal_hold ? "A legal hold protects this version until it is released." : "No legal hold."),
      button(version.legal_hold ? "Release the hold" : "Place a legal hold", () => save({ legal_hold: !version.legal_hold }))),
    asked);
}
