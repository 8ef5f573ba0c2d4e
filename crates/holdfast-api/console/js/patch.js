// @ts-check
// Updates a part of a page in place.

/**
 * Makes the only child of `parent` look like `fresh`. It keeps the elements that stay the same, so that an update
 * does not lose the focus, a click in progress, or selected text.
 * @param {Element} parent
 * @param {Element} fresh
 */
export function patch(parent, fresh) {
  /** @type {(old: ChildNode, now: ChildNode) => void} */
  const update = (old, now) => {
    if (old.isEqualNode(now)) return;
    const isAlike = old instanceof Element && now instanceof Element && old.tagName === now.tagName
      && old.childNodes.length === now.childNodes.length && old.attributes.length === now.attributes.length
      && [...old.attributes].every(({ name, value }) => now.getAttribute(name) === value);
    if (isAlike) [...now.childNodes].forEach((child, at) => update(old.childNodes[at], child));
    else old.replaceWith(now);
  };
  if (parent.firstChild) update(parent.firstChild, fresh);
  else parent.append(fresh);
}
