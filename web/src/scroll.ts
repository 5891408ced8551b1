// Back, Forward and a reload return to the place where the user was. Browsers can't do that themselves, because
// a screen is short until its data arrives.

history.scrollRestoration = "manual";

/** The scroll position of each entry of the history, by the key in the state of the entry. */
const positions = new Map<string, number>(JSON.parse(sessionStorage.getItem("positions") ?? "[]"));
const mostPositions = 100;

let current = "";
let isRestoring = false;

/** Tries again each time the page grows, until the position is reached. */
const restorer = new ResizeObserver(() => {
  const top = positions.get(current) ?? 0;
  scrollTo({ top, behavior: "instant" });
  if (Math.abs(scrollY - top) < 1) stopRestoring();
});

function stopRestoring() {
  restorer.disconnect();
  isRestoring = false;
}

/** Notes the position before the page leaves the current entry of the history. */
export function leaveEntry() {
  if (!isRestoring) positions.set(current, scrollY);
  stopRestoring();
}

/** Returns to the position that the current entry of the history had. A new entry gets a key. */
export function enterEntry() {
  if (!history.state?.key) history.replaceState({ key: Math.random().toString(36) }, "");
  current = history.state.key;
  isRestoring = positions.has(current);
  if (isRestoring) restorer.observe(document.body);
}

for (const type of ["wheel", "touchstart", "mousedown", "keydown"]) addEventListener(type, stopRestoring, { passive: true, capture: true });

addEventListener("pagehide", () => {
  leaveEntry();
  sessionStorage.setItem("positions", JSON.stringify([...positions].slice(-mostPositions)));
});
