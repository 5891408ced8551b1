// Commands and lists of values as texts that people can edit.

const shell = ["/.berth/helper", "sh", "-c"];

/** Returns a text as one word of a shell. Placeholders such as {lr} need no quotes. */
const word = (text: string) => (/^([\w@%+=:,./-]|\{[\w.-]+\})+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

/** Whether a command only passes a line to a shell. */
const isShellLine = (command: string[]) =>
  command.at(-2) === "-c" && (command.length === 4 ? command[0] === shell[0] : command.length === 3 && /(^|\/)(ba)?sh$/.test(command[0]));

/** Returns a command as a line for a shell. */
export const lineOf = (command: string[]) => (isShellLine(command) ? command.at(-1)! : command.map(word).join(" "));

/** Returns a long command with each option on a line of its own. */
export function linesOf(command: string[]): string {
  const line = lineOf(command);
  if (line.length <= 38 || /['"`\\\n#]/.test(line)) return line;
  return line.replace(/ (?=--[a-zA-Z])/g, " \\\n  ");
}

/** Returns the command for an edited line. A line with pipes, variables or the like needs a shell. */
export function commandOf(line: string, before: string[]): string[] {
  if (isShellLine(before)) return [...before.slice(0, -1), line];
  const plain = line.replaceAll("\\\n", " ").trim();
  // A part of a word is in single quotes, in double quotes without expansions, escaped by a backslash, or plain.
  const part = /'([^']*)'|"([^"$`\\]*)"|\\(.)|((?:[\w@%+=:,./-]|\{[\w.-]+\}|[^\0-\x7f])+)/g;
  const words = plain.match(new RegExp(`(?:${part.source})+`, "g")) ?? [];
  const rest = plain.replace(part, "");
  if (/[^ \t]/.test(rest) || /^\w+=/.test(plain)) return [...shell, line];
  return words.map((text) => text.replace(part, (_, single, double, escaped, bare) => single ?? double ?? escaped ?? bare));
}

/** Returns the values of a parameter as one text. As on the command line, \, is a comma in a value. */
export const joinValues = (values: string[], separator = ", ") => values.map((value) => value.replaceAll(",", "\\,")).join(separator);

/** Splits values at the commas outside of brackets, as --sweep does. The server replaces ranges such as 1..5. */
export function splitValues(text: string): string[] {
  const values = [""];
  let depth = 0;
  for (const { 0: part, index } of text.matchAll(/\\,|[^]/g)) {
    if (part === "," && depth === 0) values.push("");
    else values[values.length - 1] += part.at(-1);
    if ("([{".includes(part) && /[)\]}]/.test(text.slice(index))) depth++;
    if (")]}".includes(part)) depth = Math.max(0, depth - 1);
  }
  const trimmed = values.map((value) => value.trim());
  return trimmed.slice(0, trimmed.findLastIndex(Boolean) + 1); // people are still typing after a last comma
}
