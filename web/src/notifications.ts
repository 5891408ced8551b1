// Notifications of the browser. The server decides which events are notifications, and for whom.
import { signal } from "@preact/signals";
import type { Event } from "./model";
import { navigate } from "./router";
import { session } from "./session";

/** Browsers have no notifications on pages without HTTPS, except at localhost. */
const readPermission = () => ("Notification" in window && isSecureContext ? Notification.permission : "unavailable");

const changes = signal(0);

/** Returns what the user has answered to the browser's question. A component that calls this function follows later answers. */
export function permission(): NotificationPermission | "unavailable" {
  void changes.value;
  return readPermission();
}

/** Asks for the permission. Browsers ask only after a click. */
export async function askForNotifications() {
  await Notification.requestPermission();
  changes.value++;
}

// After this number of notifications within the period, each further notification silently replaces the one before.
const burst = 5;
const periodMs = 60_000;
let shownAt: number[] = [];

/** Shows the notification of an event if the notification is for the signed-in user. */
export function showNotification({ notification, id, instance, job }: Event) {
  if (!notification || !(notification.for_members || (notification.user && notification.user === session.value?.user))) return;
  if (document.hidden) markTab(notification.title);
  if (readPermission() !== "granted") return;
  shownAt = [...shownAt.filter((at) => at > Date.now() - periodMs), Date.now()];
  const more = shownAt.length - burst - 1;
  const title = more > 0 ? `${notification.title} (+${more} more)` : notification.title;
  try {
    // Tabs that use the same tag show one notification together.
    const shown = new Notification(title, { body: notification.text, tag: more < 0 ? `berth ${id}` : "berth" });
    shown.onclick = () => {
      window.focus();
      shown.close();
      if (instance) navigate(`${notification.of_job ? "jobs" : "instances"}/${job ?? instance}`);
    };
  } catch {
    // Browsers on phones show only the notifications of service workers.
  }
}

/** The title of the browser's tab, while the tab shows a notification instead. */
let usualTitle: string | undefined;

/** Shows a notification in the title of a hidden tab, which needs no permission. */
function markTab(text: string) {
  usualTitle ??= document.title;
  document.title = `● ${text}`;
}

document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;
  changes.value++; // the user may have answered in another tab, or in the settings of the browser
  if (usualTitle !== undefined && document.title.startsWith("●")) document.title = usualTitle;
  usualTitle = undefined;
});
