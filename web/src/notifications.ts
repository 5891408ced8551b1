// Browser notifications. The server decides which events are notifications, and who gets them.
import { signal } from "@preact/signals";
import type { Event } from "./model";
import { navigate } from "./router";
import { session } from "./session";

/** Returns the current permission. It's "unavailable" unless the page is served over HTTPS or from localhost. */
function readPermission() {
  const supported = "Notification" in window && isSecureContext;
  return supported ? Notification.permission : "unavailable";
}

/** Incremented whenever the permission may have changed. */
const permissionVersion = signal(0);

/** Returns the notification permission. A component that calls this rerenders when the permission changes. */
export function permission(): NotificationPermission | "unavailable" {
  void permissionVersion.value; // subscribes the caller
  return readPermission();
}

/** Asks for permission to show notifications. Browsers only prompt in response to a click. */
export async function askForNotifications() {
  await Notification.requestPermission();
  permissionVersion.value++;
}

// After maxBurst notifications within burstPeriodMs, each new one silently replaces the previous one.
const maxBurst = 5;
const burstPeriodMs = 60_000;

/** When each of the recent notifications was shown, in milliseconds since the epoch. */
let shownAt: number[] = [];

/** Shows an event's notification, if it has one for the signed-in user. */
export function showNotification({ notification, id, instance, job }: Event) {
  if (!notification || !isForMe(notification)) return;
  if (document.hidden) markTab(notification.title);
  if (readPermission() !== "granted") return;

  shownAt = shownAt.filter((time) => time > Date.now() - burstPeriodMs);
  shownAt.push(Date.now());

  // Notifications with the same tag replace each other, so several open tabs show each event only once.
  // Notifications beyond maxBurst all share one tag, and the title says how many were replaced.
  const overLimit = shownAt.length - maxBurst;
  const tag = overLimit > 0 ? "berth" : `berth ${id}`;
  const title = overLimit > 1 ? `${notification.title} (+${overLimit - 1} more)` : notification.title;

  try {
    const shown = new Notification(title, { body: notification.text, tag });
    shown.onclick = () => {
      window.focus();
      shown.close();
      if (instance) navigate(`${notification.of_job ? "jobs" : "instances"}/${job ?? instance}`);
    };
  } catch {
    // Mobile browsers only allow notifications from service workers.
  }
}

function isForMe(notification: NonNullable<Event["notification"]>): boolean {
  if (notification.for_members) return true;
  return !!notification.user && notification.user === session.value?.user;
}

/** The tab's normal title, saved while a notification is shown in its place. */
let usualTitle: string | undefined;

/** Shows a notification in the title of a hidden tab. Changing the title needs no permission. */
function markTab(text: string) {
  usualTitle ??= document.title;
  document.title = `● ${text}`;
}

document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;

  // The user may have changed the permission in another tab, or in the browser's settings.
  permissionVersion.value++;

  if (usualTitle !== undefined && document.title.startsWith("●")) document.title = usualTitle;
  usualTitle = undefined;
});
