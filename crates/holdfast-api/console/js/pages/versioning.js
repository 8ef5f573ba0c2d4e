// @ts-check
// A bucket's versioning, how long it keeps old versions, and its object lock. A change that destroys
// data or cannot be undone must be confirmed.

import { get, send } from "../api.js";
import { confirm, field, h, put } from "../dom.js";
import { counted } from "../format.js";
import { problemSheet, say } from "../notice.js";
import { policyWarnings } from "../policy.js";
import { bucketTabs } from "../tabs.js";
import { button, formRow, hasVersions, pageHead, restPath, select } from "../versions.js";

/**
 * @import { DefaultRetention, Route, Versioning } from "../versions.js"
 * @typedef {(change: object, warning?: { verb: string, detail: string }) => void} Save
 */

const STATES = {
  off: "Off. An overwrite or a deletion destroys the object.",
  enabled: "Enabled. Every overwrite and deletion keeps the version before it. Old versions take space, and count against quotas.",
  suspended: "Suspended. Existing versions are kept, but what is written now can be overwritten or deleted for good.",
};

/** @type {(retention: DefaultRetention) => string} */
const period = ({ days, years }) => (years ? counted(years, "year") : counted(days, "day"));

/** @type {(now: Versioning, save: Save) => unknown[]} */
function versioning(now, save) {
  const suspend = () => save({ versioning: "suspended" }, { verb: "Suspend versioning", detail: "New writes will no longer be kept as versions." });
  return [h("p", {}, STATES[now.versioning]), now.object_lock ? h("p", { class: "dim" }, "A bucket with object lock cannot suspend versioning.")
    : h("div", {}, now.versioning === "enabled" ? button("Suspend…", suspend) : button("Enable versioning", () => save({ versioning: "enabled" }), "main"))];
}

/** @type {(now: Versioning, save: Save) => unknown[]} */
function oldVersions(now, save) {
  if (!hasVersions(now)) return [h("p", { class: "dim" }, "There are none until versioning is enabled.")];
  const kept = now.keep_versions_days;
  const input = h("input", { type: "number", min: 1, value: kept, placeholder: "for ever" });
  const submit = () => {
    const days = Number(input.value);
    const detail = `Versions that were replaced or deleted more than ${counted(days, "day")} ago will be deleted for good, unless they are locked.`;
    save({ keep_versions_days: days }, days && days < (kept ?? Infinity) ? { verb: "Expire old versions", detail } : undefined);
  };
  return [h("p", {}, kept ? `A version is kept for ${counted(kept, "day")} after it was replaced or deleted.` : "No limit is set here. The page Rules shows other expiry rules."),
    policyWarnings(now.warnings),
    formRow(submit, field("Keep for days", input), h("button", { class: "low" }, "Save the limit"))];
}

/** @type {(now: Versioning, save: Save) => unknown[]} */
function objectLock(now, save) {
  const current = now.default_retention;
  const mode = select(["none", "governance", "compliance"], current?.mode);
  const length = h("input", { type: "number", min: 1, required: true, value: current?.years ?? current?.days ?? 30 });
  const unit = select(["days", "years"], current?.years ? "years" : "days");
  mode.onchange = () => length.disabled = unit.disabled = mode.value === "none";
  length.disabled = unit.disabled = !current;
  const submit = () => {
    const retention = /** @type {DefaultRetention} */ ({ mode: mode.value, [unit.value]: Number(length.value) });
    const isCompliance = mode.value === "compliance";
    const detail = [
      isCompliance && `Nobody, not even the root key, can delete a new version for ${period(retention)}, or shorten that time. Its space stays in use.`,
      !now.object_lock && "Object lock and versioning can never be turned off again.",
    ].filter(Boolean).join(" ");
    const change = mode.value !== "none" ? { default_retention: retention, confirm_compliance: isCompliance }
      : now.object_lock ? { remove_default_retention: true } : { object_lock: true };
    save(change, detail ? { verb: isCompliance ? "Lock in compliance mode" : "Turn on object lock", detail } : undefined);
  };
  const state = current ? `On. Each new version is locked for ${period(current)} in ${current.mode} mode.`
    : now.object_lock ? "On. A version is locked only if its client asks for it." : "Off. A key with the right to do so can delete any version.";
  return [h("p", {}, state),
    h("p", { class: "dim" }, "A key with a special right can bypass governance mode. Nobody can bypass compliance mode. Existing versions keep the lock that they have."),
    formRow(submit, field("Default retention", mode), field("Period", length), field("Unit", unit),
      h("button", { class: "low" }, now.object_lock ? "Save the default" : "Turn on…"))];
}

/** @type {(main: HTMLElement, route: Route) => Promise<void>} */
export async function show(main, { name, signal }) {
  const path = restPath(name, "versioning");

  /** @type {(now: Versioning) => void} */
  function draw(now) {
    if (signal.aborted) return;
    const sections = Object.entries({ "Versions": versioning, "Old versions": oldVersions, "Object lock": objectLock });
    put(main, pageHead(name, "", "Versioning"), bucketTabs(name, "Versioning"), sections.map(([title, content]) => {
      const asked = h("div", { hidden: true });
      /** @type {Save} */
      const save = (change, warning) => {
        asked.hidden = false;
        const act = () => {
          put(asked, h("p", { role: "status" }, "Saving…"));
          return send("PUT", path, change).then((changed) => {
            draw(changed);
            main.focus({ preventScroll: true });
            say(`${title}: saved.`);
          }, (problem) => put(asked, problemSheet(problem)));
        };
        if (!warning) return void act();
        put(asked, confirm({ question: `${name}: ${warning.verb.toLowerCase()}?`, detail: warning.detail, word: name, button: warning.verb, refuse: "Cancel", act }));
      };
      return h("section", { class: "sheet", "aria-label": title }, h("h2", {}, title), content(now, save), asked);
    }));
  }
  draw(await get(path, {}, signal));
}
