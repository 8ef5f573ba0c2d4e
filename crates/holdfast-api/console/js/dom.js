// Creates DOM elements. Text is always set as text and never as markup, so stored data cannot inject
// scripts. Its control characters are shown as escapes, so a name cannot read backwards.

const SVG = "http://www.w3.org/2000/svg";

/** An element: `h("a", { href: "/x", on: { click } }, "text", child)`. Omits null and false. */
export function h(tag, props = {}, ...children) {
  return fill(document.createElement(tag), props, children);
}

/** An SVG element. */
export function s(tag, props = {}, ...children) {
  return fill(document.createElementNS(SVG, tag), props, children);
}

function fill(element, props, children) {
  for (const [name, value] of Object.entries(props)) {
    if (value === null || value === undefined || value === false) continue;
    if (name === "on") {
      for (const [event, listener] of Object.entries(value)) element.addEventListener(event, listener);
    } else if (name === "value" || name === "checked" || name === "indeterminate") {
      element[name] = value;
    } else {
      element.setAttribute(name, value === true ? "" : name === "title" ? escaped(String(value)) : value);
    }
  }
  element.append(...flat(children));
  return element;
}

function flat(children) {
  return children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false)
    .map((child) => (typeof child === "string" ? escaped(child) : child));
}

/** A control character as a visible symbol or escape. */
export function symbolOf(character) {
  const code = character.charCodeAt(0);
  return code < 0x20 ? String.fromCharCode(0x2400 + code) : `\\u${code.toString(16).padStart(4, "0")}`;
}

/** Keeps tabs and line ends. Characters that reverse text could make `gpj.exe` read as a picture. */
export const escaped = (text) => text.replace(/(?![\t\n\r])[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu, symbolOf);

/** Replaces the children of an element. */
export function put(element, ...children) {
  element.replaceChildren(...flat(children));
  return element;
}

/** A text of the server, whose commands stand between backticks. */
export const withCode = (text) => text.split("`").map((part, at) => (at % 2 ? h("code", {}, part) : part));

/** A placeholder while text loads. */
export function skeleton(lines = 5) {
  return h("div", { class: "skeleton", role: "status" }, h("span", { class: "hide" }, "Loading"),
    Array.from({ length: lines }, () => h("i")));
}

/** The symbol of a state. Shapes differ, for people who cannot tell the colours apart. */
export function sign(level) {
  const shapes = {
    good: () => s("circle", { cx: 7, cy: 7, r: 6, fill: "currentColor" }),
    watch: () => s("path", { d: "M7 1 13.500 13H.5z", fill: "currentColor" }),
    alarm: () => s("rect", { x: 1, y: 1, width: 12, height: 12, fill: "currentColor" }),
    away: () => s("circle", { cx: 7, cy: 7, r: 5, fill: "none", stroke: "currentColor", "stroke-width": 2 }),
  };
  return s("svg", { class: `sign ${level}`, viewBox: "0 0 14 14", "aria-hidden": "true" }, (shapes[level] || shapes.away)());
}

/** A symbol and its word. */
export function state(level, word) {
  return h("span", { class: "state" }, sign(level), word);
}

/** A command to copy. */
export function command(text, label = "Copy") {
  const button = h("button", { type: "button", on: { click: () => copy(text, button) } }, label);
  return h("div", { class: "command" }, h("code", {}, text), button);
}

/** Copies text, and confirms it on the button. */
export async function copy(text, button) {
  const before = button.textContent;
  try {
    await navigator.clipboard.writeText(text);
    button.textContent = "Copied";
  } catch {
    // Without TLS, browsers have a clipboard only on loopback. Select the text instead.
    const code = button.parentElement?.querySelector("code, input");
    if (code) getSelection().selectAllChildren(code);
    button.textContent = "Press Ctrl-C";
  }
  setTimeout(() => { button.textContent = before; }, 1600);
}

/** Text for an empty list, with the next step. */
export function empty(text, ...next) {
  return h("div", { class: "empty" }, h("p", {}, text), next);
}

/** A table. Columns are `[title, class]`, rows arrays of cells. The first cell of a row names it. */
export function table(caption, columns, rows) {
  const cell = (content, index) =>
    h(index === 0 ? "th" : "td", { class: columns[index]?.[1], scope: index === 0 ? "row" : null }, content);
  return h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": caption },
    h("table", {},
      h("caption", { class: "hide" }, caption),
      h("thead", {}, h("tr", {}, columns.map(([title, kind]) => h("th", { scope: "col", class: kind }, title)))),
      h("tbody", {}, rows.map((row) => h("tr", {}, row.map(cell))))));
}

/** A bar that is filled to a part between 0 and 1. */
export function meter(part, level = "") {
  const bar = h("i");
  bar.style.width = `${Math.min(part, 1) * 100}%`;
  return h("div", { class: `meter ${level}` }, bar);
}

export const field = (label, input) => h("label", { class: "field" }, label, input);

/** Terms and values. */
export function facts(pairs) {
  return h("dl", { class: "facts" },
    pairs.filter(([, value]) => value !== null && value !== undefined && value !== "")
      .map(([term, value]) => [h("dt", {}, term), h("dd", {}, value)]));
}

/** Confirms a deletion: the user types a word. `refuse` is the label of the button that cancels. */
export function confirm({ question, detail, word, button, refuse = "Keep", act, done = () => {} }) {
  const go = h("button", { type: "submit", class: "danger main", disabled: true }, button);
  const input = h("input", {
    "aria-label": `Type ${word} to go on`, autocomplete: "off", spellcheck: "false",
    on: { input: () => { go.disabled = escaped(input.value.trim()) !== escaped(String(word)); } },
  });
  const form = h("form", {
    class: "confirm",
    on: {
      submit: async (event) => {
        event.preventDefault();
        go.disabled = true;
        await act();
        form.remove();
        done();
      },
      keydown: (event) => { if (event.key === "Escape") form.remove(); },
    },
  },
  h("h2", {}, question), detail && h("div", { class: "dim break" }, detail),
  h("div", { class: "row" }, h("span", {}, "Type ", h("code", {}, word)), input, go,
    h("button", { type: "button", on: { click: () => form.remove() } }, refuse)));
  setTimeout(() => input.focus());
  return form;
}
