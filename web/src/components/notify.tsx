// The offer of the browser's notifications, for the end of a sentence about work that the user waits for.
import { askForNotifications, permission } from "../notifications";

const answers = {
  granted: "This browser tells you of starts and ends while a tab of berth is open.",
  denied: "This browser blocks notifications from berth.",
  unavailable: "The title of this tab tells you of starts and ends.",
};

export function NotifyMe({ text = "Tell me when it ends" }: { text?: string }) {
  const answer = permission();
  if (answer !== "default") return <small>{answers[answer]}</small>;
  return (
    <button type="button" class="link" onClick={askForNotifications}>
      {text}
    </button>
  );
}
