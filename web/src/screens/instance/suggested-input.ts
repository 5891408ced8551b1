// Lets another screen suggest the start of a command, which the Terminal tab types without pressing Enter. The text
// isn't passed in the URL, because then anyone could send a link that types into the user's shell.

let suggestion: { instance: string; text: string } | undefined;

/** Suggests text for an instance's terminal, unless it has a control character, which would act as a key like Enter. */
export function suggestInput(instance: string, text: string) {
  suggestion = /\p{Cc}/u.test(text) ? undefined : { instance, text };
}

/** Returns the text that was suggested for an instance, or "" if there is none. Each suggestion is returned once. */
export function takeSuggestedInput(instance: string): string {
  const text = suggestion?.instance === instance ? suggestion.text : "";
  suggestion = undefined;
  return text;
}
