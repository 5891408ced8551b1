// Notifications of the browser. The server decides which events are notifications, and for whom.
import { signal } from "@preact/signals";
import type { Event } from "./model";
import { href, navigate } from "./router";
import { session } from "./session";

/** Browsers have no notifications on pages without HTTPS, except at localhost. */
const permission = () => ("Notification" in window ? Notification.permission : "denied");

const hasAsked = signal(false);

/** Whether the user has neither allowed nor refused notifications. */
export const canAskForNotifications = () => !hasAsked.value && permission() === "default";

/** Asks for the permission. Browsers ask only after a click. */
export async function askForNotifications() {
  await Notification.requestPermission();
  hasAsked.value = true;
}

// After this number of notifications within the period, each further notification silently replaces the one before.
const burst = 5;
const periodMs = 60_000;
let shownAt: number[] = [];

/** Shows the notification of an event if the notification is for the signed-in user. */
export function showNotification({ notification, id, instance }: Event) {
  if (!notification?.user || notification.user !== session.value?.user || permission() !== "granted") return;
  shownAt = [...shownAt.filter((at) => at > Date.now() - periodMs), Date.now()];
  const more = shownAt.length - burst - 1;
  const title = more > 0 ? `${notification.title}, and ${more} more` : notification.title;
  try {
    // Tabs that use the same tag show one notification together.
    const shown = new Notification(title, { body: notification.text, tag: more < 0 ? `berth ${id}` : "berth" });
    shown.onclick = () => {
      window.focus();
      if (instance) navigate(href(`instances/${instance}`));
    };
  } catch {
    // Browsers on phones show only the notifications of service workers.
  }
}
