// Finds pages, buckets, nodes, keys, actions, and objects by any part of their name or by prefix
// (`bucket/prefix`). Opens with `/` or Ctrl-K.

import { get } from "./api.js";
import { h, put } from "./dom.js";
import { findInBuckets } from "./files/find.js";
import { isFolderMarker } from "./files/listing.js";
import { visible } from "./files/names.js";
import { bytes, counted } from "./format.js";
import { live } from "./live.js";
import { go, pagesOf, paths, route } from "./router.js";

const SHOWN_MAX = 16;
const OBJECTS_MAX = 8;
const TYPING_PAUSE_MS = 200;

export function open({ session, signOut }) {
  const known = pages();
  let shown = [];
  let at = 0;
  let searching = new AbortController();
  const status = h("p", { class: "palette-status small dim", role: "status" });
  const list = h("ul", { role: "listbox", id: "palette-list", "aria-label": "Found" });
  const input = h("input", {
    role: "combobox", "aria-expanded": "true", "aria-controls": "palette-list", "aria-autocomplete": "list", "aria-label": "Find",
    placeholder: "A file, page, bucket, node or key", autocomplete: "off", spellcheck: "false", on: { input: find },
  });
  const dialog = h("dialog", { "aria-label": "Find", on: {
    close: () => {
      searching.abort();
      dialog.remove();
    },
    click: (event) => { if (event.target === dialog) dialog.close(); },
    keydown: (event) => {
      const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (step) choose((at + step + shown.length) % Math.max(1, shown.length));
      else if (event.key === "Enter" && shown[at]) take(shown[at]);
      else return;
      event.preventDefault();
    },
  } }, input, list, status);

  function pages() {
    const entry = (title, kind, path) => ({ title, kind, act: () => go(path) });
    const found = [
      ...pagesOf(session).map(({ title, path }) => entry(title, "page", path)),
      ...(live.view?.members || []).map((one) => entry(one.name, live.view.members_are_disks ? `disk of ${one.host}` : "node", paths.node(one.name))),
      entry("New bucket", "action", "/console/buckets?new=1"),
      { title: "Sign out", kind: "action", act: signOut },
    ];
    get("/v1/buckets").then(({ buckets }) => {
      found.push(...buckets.map((one) => entry(one.name, "bucket", paths.bucket(one.name))));
      find();
    }).catch(() => {});
    if (session.manages_keys) {
      get("/v1/keys").then(({ keys }) => {
        found.push(...keys.map((one) => entry(one.name || one.access_key_id, "key", paths.filtered("keys", `id:${one.access_key_id}`))));
        find();
      }).catch(() => {});
    }
    return found;
  }

  async function find() {
    searching.abort();
    searching = new AbortController();
    const { signal } = searching;
    const text = input.value.trim();
    const wanted = text.toLowerCase();
    const rank = (title) => (title.toLowerCase().startsWith(wanted) ? 0 : 1);
    const named = known.filter(({ title }) => title.toLowerCase().includes(wanted)).sort((a, b) => rank(a.title) - rank(b.title));
    show(named, 0);
    put(status);
    if (text.length < 2) return;
    const [, bucket, prefix] = /^(?:s3:\/\/|hf:\/\/)?([a-z0-9.-]{3,63})\/(.*)$/.exec(text) || [];
    // What looks like a bucket may be a folder, so a failed listing leads to the search.
    const page = bucket && await get(`/v1/buckets/${encodeURIComponent(bucket)}/objects`, { prefix, limit: OBJECTS_MAX }, signal).catch(() => null);
    if (!page) await new Promise((resolve) => setTimeout(resolve, TYPING_PAUSE_MS));
    if (signal.aborted) return;
    if (!page) return searchNames(text, named, signal);
    show([
      { title: `${bucket}/${prefix}…`, kind: "list", act: () => go(paths.bucket(bucket, { prefix })) },
      ...page.objects.map((one) => objectEntry({ bucket, ...one })),
    ], 0);
  }

  function objectEntry({ bucket, key, size }) {
    const isFolder = isFolderMarker(key, size);
    const path = isFolder ? paths.bucket(bucket, { prefix: key }) : paths.object(bucket, key);
    return { title: `${bucket}/${visible(key)}`, kind: isFolder ? "folder" : bytes(size), act: () => go(path) };
  }

  /** The open bucket comes first. A bucket that may have more matches gets an entry that searches all of it. */
  async function searchNames(search, named, signal) {
    const isOpen = (bucket) => Number(bucket === route().name);
    const buckets = known.filter(({ kind }) => kind === "bucket").map(({ title }) => title).sort((a, b) => isOpen(b) - isOpen(a));
    let words = named.length ? "" : "Nothing is found.";
    for await (const { matches, examined, unfinished, refused } of findInBuckets(buckets, search, OBJECTS_MAX, signal)) {
      const withMore = new Set([...matches.slice(OBJECTS_MAX).map(({ bucket }) => bucket), ...unfinished]);
      const further = [...withMore].slice(0, 3).map((bucket) =>
        ({ title: `Search all of ${bucket} for “${search}”`, kind: "search", act: () => go(paths.bucket(bucket, { search })) }));
      show([...named, ...matches.slice(0, OBJECTS_MAX).map(objectEntry), ...further], at);
      words = `${counted(matches.length, "match", "matches")} among ${unfinished.length ? "the first " : ""}${counted(examined, "name")}.`;
      if (refused.length) words += ` ${counted(refused.length, "bucket")} could not be listed.`;
      put(status, `Searching… ${words}`);
    }
    if (!signal.aborted) put(status, words);
  }

  function show(found, chosen) {
    shown = found.slice(0, SHOWN_MAX);
    put(list, shown.map((one, index) => h("li", { role: "option", id: `found-${index}`, on: { click: () => take(one), pointermove: () => choose(index) } },
      h("span", {}, one.title), h("span", {}, one.kind))));
    input.removeAttribute("aria-activedescendant");
    choose(Math.max(0, Math.min(chosen, shown.length - 1)));
  }

  function choose(index) {
    at = index;
    [...list.children].forEach((one, place) => one.setAttribute("aria-selected", String(place === at)));
    const chosen = list.children[at];
    if (chosen) {
      input.setAttribute("aria-activedescendant", chosen.id);
      chosen.scrollIntoView({ block: "nearest" });
    }
  }

  function take(one) {
    dialog.close();
    one.act();
  }

  document.body.append(dialog);
  dialog.showModal();
  find();
}
