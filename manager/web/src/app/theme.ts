/** Light or dark: as the system prefers, until the user chooses the other. */
import { computed, effect, signal } from "@preact/signals";

const STORED = "raftswarm.theme";
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (prefersDark.matches ? "dark" : "light");
const preferred = signal(systemTheme());
const chosen = signal(localStorage.getItem(STORED));

export const theme = computed(() => chosen.value ?? preferred.value);

export function toggleTheme(): void {
  const other = theme.value === "dark" ? "light" : "dark";
  chosen.value = other === preferred.value ? null : other;
  if (chosen.value) localStorage.setItem(STORED, other);
  else localStorage.removeItem(STORED);
}

prefersDark.addEventListener("change", () => {
  preferred.value = systemTheme();
});
effect(() => {
  document.documentElement.dataset.theme = theme.value;
});
