// Entry point: shows the sign-in form, or the page of the current URL.

import { Problem, onSignedOut, send } from "./api.js";
import { h, put, skeleton } from "./dom.js";
import { mark, mountFrame, unmountFrame } from "./frame.js";
import { hush, listen, on } from "./live.js";
import { mountNotices, problemSheet, say, sayProblem } from "./notice.js";
import { follow, go, mayOpen, route } from "./router.js";

const RENEW_MS = 4 * 60 * 1000;

const main = document.getElementById("main");
let session = null;
let leaving = new AbortController();
let renewal;

/** Shows the page of the current URL. */
async function show() {
  leaving.abort();
  leaving = new AbortController();
  const { signal } = leaving;
  const here = { ...route(), session, signal };
  if (!session) return signIn();
  if (!mayOpen(session, here.page)) return go("/console/buckets", { replace: true });
  document.title = `${here.title} · Holdfast`;
  mark(here.page, session);
  if (!here.page) {
    put(main, h("h1", {}, "This page does not exist"), h("p", {}, h("a", { href: "/console/buckets" }, "Go to the buckets")));
    return;
  }
  const late = setTimeout(() => put(main, skeleton()), 80);
  try {
    const { show: showPage } = await import(`./pages/${here.page}.js`);
    if (signal.aborted) return;
    clearTimeout(late);
    put(main);
    await showPage(main, here);
  } catch (problem) {
    if (signal.aborted || problem.name === "AbortError") return;
    if (problem.status !== 403) console.error(problem);
    put(main, problemSheet(problem, show));
  } finally {
    clearTimeout(late);
  }
}

async function signIn() {
  document.title = "Sign in · Holdfast";
  unmountFrame();
  const { show: showSignIn } = await import("./pages/signin.js");
  showSignIn(main, begin);
}

function begin(told) {
  session = told;
  mountFrame({ session, openPalette, signOut });
  if (!session.limited) listen();
  clearInterval(renewal);
  renewal = setInterval(renew, RENEW_MS);
  show();
}

function end() {
  if (!session) return;
  session = null;
  clearInterval(renewal);
  hush();
  show();
}

async function signOut() {
  try {
    const { everywhere } = await send("DELETE", "/console/session");
    end();
    say(everywhere ? "Signed out." : "Signed out, but some nodes may not know it.");
  } catch (problem) {
    sayProblem(problem);
  }
}

async function renew() {
  // If this fails, the next request reports it.
  const now = await send("GET", "/console/session").catch(() => null);
  if (!now || !session || now.limited === session.limited) return;
  hush();
  unmountFrame();
  begin(now);
}

async function openPalette() {
  const palette = await import("./palette.js");
  palette.open({ session, signOut });
}

addEventListener("keydown", (event) => {
  const isTyping = /^(INPUT|TEXTAREA|SELECT)$/.test(event.target.tagName);
  const wants = (event.key === "k" && (event.ctrlKey || event.metaKey)) || (event.key === "/" && !isTyping);
  if (!session || !wants || document.querySelector("dialog[open]")) return;
  event.preventDefault();
  openPalette();
});

mountNotices();
onSignedOut(end);
on("over", end);
on("denied", renew);
follow(() => {
  show();
  scrollTo(0, 0);
  main.focus({ preventScroll: true });
});
try {
  begin(await send("GET", "/console/session"));
} catch (problem) {
  if (problem instanceof Problem && (problem.status === 401 || problem.error === "foreign")) show();
  else put(main, problemSheet(problem, () => location.reload()));
}
