// The offer of the browser's notifications, for the end of a sentence about work that the user waits for.
import { askForNotifications, permission } from "../notifications";

const answers = {
  granted: "Notifications are on while berth is open in a tab.",
  denied: "Notifications are blocked in this browser.",
  unavailable: "Watch this tab's title for status updates.",
};

export function NotifyMe({ text = "Notify me when it finishes" }: { text?: string }) {
  const answer = permission();
  if (answer !== "default") return <small>{answers[answer]}</small>;
  return (
    <button type="button" class="link" onClick={askForNotifications}>
      {text}
    </button>
  );
}
