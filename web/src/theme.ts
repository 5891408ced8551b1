// Light or dark: as the system says, unless the user has chosen in this browser.
import { computed, effect, signal } from "@preact/signals";

export type Theme = "system" | "light" | "dark";

const system = matchMedia("(prefers-color-scheme: dark)");
const isSystemDark = signal(system.matches);
system.addEventListener("change", () => (isSystemDark.value = system.matches));

export const theme = signal((localStorage.getItem("theme") ?? "system") as Theme);

export const isDark = computed(() => (theme.value === "system" ? isSystemDark.value : theme.value === "dark"));

effect(() => void (document.documentElement.dataset.theme = theme.value));

export function chooseTheme(chosen: Theme) {
  localStorage.setItem("theme", chosen);
  theme.value = chosen;
}

const resolved = new Map<string, string>();

/** Returns the colour of a token, such as "line", for a canvas, which can't read CSS variables. */
export function token(name: string): string {
  const key = `${name} ${isDark.value}`;
  if (!resolved.has(key)) {
    const probe = document.body.appendChild(document.createElement("i"));
    probe.style.colorScheme = isDark.value ? "dark" : "light";
    probe.style.color = `var(--${name})`;
    resolved.set(key, getComputedStyle(probe).color);
    probe.remove();
  }
  return resolved.get(key)!;
}
