// Converts commands to and from text that people can edit. It does the same for the values of a sweep parameter. (A
// sweep runs a job once for each combination of parameter values.)

/** The command prefix that runs a line in a shell, through the helper program that berth mounts in containers. */
const shellPrefix = ["/.berth/helper", "sh", "-c"];

/** Longer commands are split over several lines. */
const maxLineLength = 38;

/** Quotes text as a single shell word. Placeholders such as {lr} don't need quotes. */
function quoteWord(text: string): string {
  const isSafe = /^([\w@%+=:,./-]|\{[\w.-]+\})+$/.test(text);
  if (isSafe) return text;

  const escaped = text.replaceAll("'", `'\\''`);
  return `'${escaped}'`;
}

/** Reports whether a command just passes a line to a shell, like "sh -c LINE" or "/.berth/helper sh -c LINE". */
function isShellLine(command: string[]): boolean {
  if (command.at(-2) !== "-c") return false;
  if (command.length === 4) return command[0] === shellPrefix[0];
  return command.length === 3 && /(^|\/)(ba)?sh$/.test(command[0]);
}

/** Formats a command as a line of shell. */
export const lineOf = (command: string[]) =>
  isShellLine(command) ? command.at(-1)! : command.map(quoteWord).join(" ");

/** Formats a command like lineOf, but puts each option of a long command on its own line. */
export function linesOf(command: string[]): string {
  const line = lineOf(command);

  // Adding line breaks inside quotes or comments would change the command.
  const isUnsafeToSplit = /['"`\\\n#]/.test(line);
  if (line.length <= maxLineLength || isUnsafeToSplit) return line;

  return line.replace(/ (?=--[a-zA-Z])/g, " \\\n  ");
}

/**
 * Matches one piece of a shell word. For example, --name='a b' has the pieces --name= and 'a b'. Exactly one of the
 * four groups captures the piece's text.
 */
const wordPiece = new RegExp(
  [
    /'([^']*)'/, // single-quoted
    /"([^"$`\\]*)"/, // double-quoted, without expansions
    /\\(.)/, // escaped with a backslash
    /((?:[\w@%+=:,./-]|\{[\w.-]+\}|[^\0-\x7f])+)/, // bare: safe characters, placeholders and non-ASCII text
  ]
    .map(({ source }) => source)
    .join("|"),
  "g",
);

/**
 * Parses an edited line into a command. The line is wrapped in a shell if the original command was, or if it uses
 * shell syntax such as pipes or variables.
 */
export function commandOf(line: string, original: string[]): string[] {
  if (isShellLine(original)) return [...original.slice(0, -1), line];

  const joined = line.replaceAll("\\\n", " ").trim();

  // Anything other than pieces of words and blanks is shell syntax.
  const hasShellSyntax = /[^ \t]/.test(joined.replace(wordPiece, ""));
  const setsVariable = /^\w+=/.test(joined);
  if (hasShellSyntax || setsVariable) return [...shellPrefix, line];

  const words = joined.match(new RegExp(`(?:${wordPiece.source})+`, "g")) ?? [];
  const unquote = (word: string) =>
    word.replace(wordPiece, (_, single, double, escaped, bare) => single ?? double ?? escaped ?? bare);
  return words.map(unquote);
}

/** Joins a parameter's values into one string. As in the CLI, a comma inside a value is escaped with a backslash. */
export const joinValues = (values: string[], separator = ", ") =>
  values.map((value) => value.replaceAll(",", "\\,")).join(separator);

/** Splits values at commas outside brackets, as --sweep does. Ranges such as 1..5 are left for the server to expand. */
export function splitValues(text: string): string[] {
  const values = [""];
  let depth = 0;

  // Each token is an escaped comma or a single character.
  for (const match of text.matchAll(/\\,|[^]/g)) {
    const [token] = match;
    if (token === "," && depth === 0) {
      values.push("");
      continue;
    }
    values[values.length - 1] += token === "\\," ? "," : token;

    // An opening bracket only counts if a closing one follows somewhere.
    const opensBracket = "([{".includes(token) && /[)\]}]/.test(text.slice(match.index));
    if (opensBracket) depth++;
    if (")]}".includes(token) && depth > 0) depth--;
  }

  // Drop empty values at the end, because a trailing comma means that the user is still typing.
  const trimmed = values.map((value) => value.trim());
  return trimmed.slice(0, trimmed.findLastIndex(Boolean) + 1);
}
