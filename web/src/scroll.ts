// Restores the scroll position after Back, Forward or a reload. The browser can't do that itself, because a screen
// is short until its data arrives.

history.scrollRestoration = "manual";

/** The scroll position of each history entry. The key is a random ID that enterEntry stores in history.state. */
const positions = new Map<string, number>(JSON.parse(sessionStorage.getItem("positions") ?? "[]"));
const maxSavedPositions = 100;

let currentKey = "";
let restoring = false;

/** Scrolls again each time the page grows, until it reaches the saved position. */
const restorer = new ResizeObserver(() => {
  const top = positions.get(currentKey) ?? 0;
  scrollTo({ top, behavior: "instant" });
  if (Math.abs(scrollY - top) < 1) stopRestoring();
});

function stopRestoring() {
  restorer.disconnect();
  restoring = false;
}

/** Saves the scroll position. Call it before leaving the current history entry. */
export function leaveEntry() {
  if (!restoring) positions.set(currentKey, scrollY);
  stopRestoring();
}

/** Starts restoring the scroll position of the current history entry. It assigns a key if the entry is new. */
export function enterEntry() {
  if (!history.state?.key) history.replaceState({ key: Math.random().toString(36) }, "");
  currentKey = history.state.key;

  restoring = positions.has(currentKey);
  if (restoring) restorer.observe(document.body);
}

// Stop restoring as soon as the user interacts with the page.
for (const type of ["wheel", "touchstart", "mousedown", "keydown"]) {
  addEventListener(type, stopRestoring, { passive: true, capture: true });
}

addEventListener("pagehide", () => {
  leaveEntry();

  const newest = [...positions].slice(-maxSavedPositions);
  sessionStorage.setItem("positions", JSON.stringify(newest));
});
