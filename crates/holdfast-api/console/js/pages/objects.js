// @ts-check
// The files of a bucket: one folder, and the actions on it and on what is chosen in it. The parts are in `files/`.

import { get } from "../api.js";
import { field, h, put } from "../dom.js";
import { download } from "../files/download.js";
import { FolderList } from "../files/folder.js";
import { askForFolder, showForm, textInput } from "../files/forms.js";
import { folderEntry, folderOf } from "../files/listing.js";
import { menu } from "../files/menu.js";
import { askToMove, askToRename } from "../files/move.js";
import { visible } from "../files/names.js";
import { askToDelete, askToEmpty } from "../files/remove.js";
import { ORDERS } from "../files/scan.js";
import { Selection } from "../files/selection.js";
import { askToShare } from "../files/share.js";
import { keepingFocus } from "../files/views.js";
import { counted } from "../format.js";
import { go, paths } from "../router.js";
import { bucketTabs } from "../tabs.js";
import { folderTally } from "../tally.js";
import { chosenFiles, droppedFiles, upload } from "../upload.js";
import { button, folderLinks, hasVersions, restPath, versioningOf } from "../versions.js";

/**
 * @typedef {import("../files/folder.js").Address} Address
 * @typedef {import("../files/forms.js").Place} Place
 * @typedef {(files: { path: string, file: File }[]) => unknown} TakeFiles
 */

const TYPING_PAUSE_MS = 250;
/** Many small uploads end in quick succession. The list is reloaded at most this often. */
const RELOAD_MS = 500;

/** A task may end after its page was left and opened again, so it tells whichever list is shown. */
const changes = new EventTarget();

/** @type {(main: HTMLElement, route: import("../versions.js").Route) => Promise<void>} */
export async function show(main, { name: bucket, query, signal }) {
  const read = (/** @type {string} */ name) => query.get(name) ?? "";
  /** @type {Address} */
  const address = {
    prefix: read("prefix"), search: read("search"), sort: ORDERS.has(read("sort")) ? read("sort") : "",
    view: read("view") === "grid" ? "grid" : "", after: read("after"), page: read("page"),
  };
  /** @type {Place} */
  const place = {
    bucket, signal, folder: folderOf(address.prefix), asked: h("div", { class: "asked" }), versioning: versioningOf(bucket, signal),
    changed: () => changes.dispatchEvent(new Event(bucket)),
  };
  const bar = h("div", { class: "row file-bar", role: "group", "aria-label": "Actions" });
  const controls = viewControls(address, change, signal);
  const ofFolder = h("div", { class: "row grow quiet" },
    button("New folder", () => askForFolder(place), "plain"), folderMenu(place, address, () => folderInput.click()), controls.view);
  const selection = new Selection(() => keepingFocus(bar, () => {
    if (selection.chosen.size) put(bar, selectionActions(place, selection, list.hasOtherPages && isPlainFolder(address)));
    else if (!ofFolder.isConnected) put(bar, ofFolder);
    stickBelowSummary(bar);
  }));
  const list = new FolderList({ bucket, address, signal, selection, change, onRefusal: () => askForPrefix(place, address) });

  /** @param {Partial<Address>} changed */
  function change(changed) {
    const needsLoad = "search" in changed || "sort" in changed;
    // Typing adds one step to the browser's history, and not one for each letter.
    const replace = Boolean(address.search && changed.search);
    Object.assign(address, needsLoad && { after: "", page: "" }, changed);
    go(paths.bucket(bucket, address), { replace, quiet: true });
    controls.update();
    if (!needsLoad) return list.draw();
    selection.clear();
    list.load();
  }

  const totals = folderTally(bucket, address.prefix, signal);
  let reload = 0;
  changes.addEventListener(bucket, () => {
    reload ||= setTimeout(() => {
      reload = 0;
      if (signal.aborted) return;
      list.load();
      totals.restart();
    }, RELOAD_MS);
  }, { signal });

  /** @type {TakeFiles} */
  const add = (files) => upload(bucket, place.folder, files, place.changed);
  const [filesInput, folderInput] = [fileInput({}, add), fileInput({ webkitdirectory: true }, add)];
  list.element.addEventListener("keydown", (/** @type {KeyboardEvent} */ event) => pressShortcut(bar, event));
  put(main,
    headWithTabs(bucket, address, signal), filesInput, folderInput,
    h("div", { class: "row filters" }, controls.search, button("Upload files", () => filesInput.click(), "main")),
    place.asked, h("div", { class: "sheet files" }, put(bar, ofFolder), totals.element, list.element));
  acceptDrops(main, add, signal);
  await list.load();
}

/** @type {(address: Address) => boolean} */
const isPlainFolder = ({ prefix, search }) => !search && prefix === folderOf(prefix);

/** @type {(bucket: string, address: Address) => HTMLElement} */
function crumbs(bucket, { prefix, sort, view }) {
  const parts = prefix.split("/");
  const start = parts.pop();
  const link = (/** @type {string} */ title, /** @type {string} */ to) => [" / ", h("a", { href: paths.bucket(bucket, { prefix: to, sort, view }) }, title)];
  return h("h1", { class: "crumbs" }, h("a", { href: "/console/buckets" }, "Buckets"), link(bucket, ""),
    parts.map((part, index) => link(visible(part).trim() || "(no name)", `${parts.slice(0, index + 1).join("/")}/`)),
    start && h("span", { class: "dim" }, ` / ${visible(start)}…`));
}

/**
 * A key that may not read the bucket's policy gets no tabs for its settings.
 * @type {(bucket: string, address: Address, signal: AbortSignal) => HTMLElement[]}
 */
function headWithTabs(bucket, address, signal) {
  const [head, tabs] = [h("div", { class: "head" }, crumbs(bucket, address)), bucketTabs(bucket, "Files")];
  get(restPath(bucket, "policy"), {}, signal).then(
    (policy) => policy.public && head.append(h("span", { class: "tag watch" }, "public")),
    (problem) => [403, 404].includes(problem.status) && tabs.remove());
  return [head, tabs];
}

/** @type {(address: Address, change: (changed: Partial<Address>) => void, signal: AbortSignal) => { search: HTMLElement, view: HTMLElement, update: () => void }} */
function viewControls(address, change, signal) {
  let typing = 0;
  const input = () => {
    clearTimeout(typing);
    typing = setTimeout(() => signal.aborted || change({ search: search.value.trim() }), TYPING_PAUSE_MS);
  };
  const search = h("input", {
    type: "search", class: "grow", value: address.search, "aria-label": "Search names", spellcheck: "false", autocapitalize: "none",
    placeholder: "Search names", on: { input },
  });
  const order = h("select", { "aria-label": "Order", on: { change: () => change({ sort: order.value }) } },
    [...ORDERS].map(([value, title]) => h("option", { value }, title)));
  const [asList, asGrid] = [button("List", () => change({ view: "" })), button("Grid", () => change({ view: "grid" }))];
  const update = () => {
    order.value = address.sort;
    asList.setAttribute("aria-pressed", String(!address.view));
    asGrid.setAttribute("aria-pressed", String(Boolean(address.view)));
  };
  update();
  return { search, view: menu("View", signal, order, asList, asGrid), update };
}

/** @type {(place: Place, address: Address, uploadFolder: () => void) => HTMLElement} */
function folderMenu(place, address, uploadFolder) {
  const { bucket, folder } = place;
  const goTo = button("Go to…", () => askForPrefix(place, address));
  place.versioning.then((settings) => hasVersions(settings) && goTo.after(...folderLinks(bucket, folder)));
  return menu("More", place.signal, button("Upload folder", uploadFolder),
    button(`Download ${folder ? "folder" : "bucket"}`, () => download(place, [folderEntry(folder)])), goTo,
    !address.prefix && button("Empty bucket…", () => askToEmpty(place), "danger"));
}

/**
 * Jumps into a folder without listing those above it, or to the names that begin alike without a search.
 * @type {(place: Place, address: Address) => void}
 */
function askForPrefix(place, { prefix, sort, view }) {
  const input = textInput(prefix);
  showForm(place, "Go to a folder, or to the start of a name", "Go",
    () => go(paths.bucket(place.bucket, { prefix: input.value, sort, view })), field("Keys that begin with", input));
}

/** @type {(place: Place, selection: Selection, offersWholeFolder: boolean) => unknown[]} */
function selectionActions(place, selection, offersWholeFolder) {
  const { isWholeFolder } = selection;
  const entries = isWholeFolder ? [folderEntry(place.folder)] : [...selection.chosen.values()];
  const folders = entries.filter(({ isFolder }) => isFolder).length;
  const objects = entries.length - folders;
  const named = isWholeFolder ? "everything here" : [folders && counted(folders, "folder"), objects && counted(objects, "object")].filter(Boolean).join(" and ");
  /** @type {(title: string, shortcut: string | null, click: () => unknown, kind?: string) => HTMLElement} */
  const action = (title, shortcut, click, kind) => h("button", {
    type: "button", class: kind, "data-focus": shortcut ?? title, "aria-keyshortcuts": shortcut, title: shortcut && `Key: ${shortcut}`, on: { click },
  }, title);
  return [
    action("Download", "D", () => download(place, entries)),
    action("Share", "S", () => askToShare(place.bucket, entries, place.signal)),
    entries.length === 1 && !isWholeFolder && action("Rename", "F2", () => askToRename(place, entries[0])),
    action("Move", "M", () => askToMove(place, entries, isWholeFolder)),
    action(`Delete ${named}`, "Delete", () => askToDelete(place, entries), "danger"),
    offersWholeFolder && selection.all.checked && !isWholeFolder && action("Choose all pages", null, () => selection.chooseWholeFolder(), "plain"),
    action("Choose none", "Escape", () => selection.clear(), "plain"),
  ];
}

/**
 * The actions come before the list, so without these keys the way to them would lead back through every row.
 * @type {(bar: HTMLElement, event: KeyboardEvent) => void}
 */
function pressShortcut(bar, event) {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const action = [...bar.querySelectorAll("button")].find((one) => one.getAttribute("aria-keyshortcuts")?.toLowerCase() === event.key.toLowerCase());
  if (!action) return;
  event.preventDefault();
  action.click();
}

/**
 * The health summary sticks to the top of a wide window, and its height varies.
 * @type {(bar: HTMLElement) => void}
 */
function stickBelowSummary(bar) {
  const summary = document.querySelector(".sentence");
  const height = summary && getComputedStyle(summary).position === "sticky" ? summary.clientHeight : 0;
  bar.closest("main")?.style.setProperty("--summary-height", `${height}px`);
}

/** @type {(props: object, take: TakeFiles) => HTMLInputElement} */
function fileInput(props, take) {
  const input = h("input", { type: "file", multiple: true, hidden: true, ...props, on: { change: () => {
    take(chosenFiles(input.files));
    input.value = "";
  } } });
  return input;
}

/** @type {(main: HTMLElement, add: TakeFiles, signal: AbortSignal) => void} */
function acceptDrops(main, add, signal) {
  /** @type {(kind: "dragover" | "drop", act: (event: DragEvent) => unknown) => void} */
  const listen = (kind, act) => addEventListener(kind, (event) => {
    if (!event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    act(event);
  }, { signal });
  listen("dragover", () => main.classList.add("dropping"));
  addEventListener("dragleave", (event) => { if (!event.relatedTarget) main.classList.remove("dropping"); }, { signal });
  listen("drop", async (event) => {
    main.classList.remove("dropping");
    add(await droppedFiles(event.dataTransfer));
  });
  signal.addEventListener("abort", () => main.classList.remove("dropping"));
}
