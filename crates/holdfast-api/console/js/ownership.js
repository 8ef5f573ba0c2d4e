// The owner of a bucket, and whether it has ACLs.

import { get, send } from "./api.js";
import { confirm, field, h, put } from "./dom.js";
import { sayProblem } from "./notice.js";
import { userInput } from "./rights.js";

const OFF = "BucketOwnerEnforced";
export const hasAcls = (bucket) => bucket.object_ownership !== OFF;

export function ownershipSheet(name, session) {
  const path = `/v1/buckets/${encodeURIComponent(name)}/ownership`;
  const sheet = h("section", { class: "sheet stack" });
  function draw(now) {
    const [user, asked] = [userInput(now.user), h("div")];
    const ask = (button, detail, wanted) => h("button", { class: "low", on: { click: () => put(asked, confirm({
      question: `${button}?`, detail, word: name, button, refuse: "Cancel", act: () => send("PUT", path, wanted()).then(draw, sayProblem),
    })) } }, `${button}…`);
    put(sheet, h("h2", {}, "Owner and ACLs ", now.public_acl && h("span", { class: "tag watch" }, "public by ACL")),
      h("p", {}, `It belongs to ${now.user ?? "no user"}. ACLs are ${hasAcls(now) ? `on (${now.object_ownership}), so objects may be public` : "off"}.`),
      h("div", { class: "row" },
        session.manages_keys && [field("User", user), ask("Change the owner", "The policy and all grants stay.", () => ({ user: user.value }))],
        hasAcls(now) ? ask("Turn ACLs off", "No grant counts then.", () => ({ object_ownership: OFF }))
          : ask("Turn ACLs on", "Clients can then make objects public, and earlier ACLs of objects count again.", () => ({ object_ownership: "ObjectWriter" }))), asked);
  }
  get(path).then(draw, (problem) => put(sheet, problem.message));
  return sheet;
}
