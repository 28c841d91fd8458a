/** The address of the page as a signal. Plain links change it without loading the page again. */
import { signal } from "@preact/signals";

export const address = signal(new URL(location.href));

/** Join segments to a path, escaping each: `path("services", name, "logs")`. */
export function path(...segments: string[]): string {
  return `/${segments.filter(Boolean).map(encodeURIComponent).join("/")}`;
}

/** Show another address. With `replace`, the back button skips the present one. */
export function navigate(target: string | URL, { replace = false } = {}): void {
  if (replace) history.replaceState(null, "", target);
  else history.pushState(null, "", target);
  address.value = new URL(location.href);
  if (!replace) scrollTo(0, 0);
}

/** Return a parameter of the address and its setter, so that filters are part of deep links. */
export function queryParameter(name: string): [string, (value: string) => void] {
  const set = (value: string) => {
    const target = new URL(location.href);
    if (value) target.searchParams.set(name, value);
    else target.searchParams.delete(name);
    navigate(target, { replace: true });
  };
  return [address.value.searchParams.get(name) ?? "", set];
}

/** Handle the back button, and clicks on links to this page. A link with a `target` is left to the browser. */
export function followLinks(): void {
  addEventListener("popstate", () => {
    address.value = new URL(location.href);
  });
  addEventListener("click", (event) => {
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    const wantsNewTab = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
    if (!link || wantsNewTab || event.defaultPrevented) return;
    if (link.origin !== location.origin || link.target || link.download || link.hash) return;
    event.preventDefault();
    navigate(link.href, { replace: link.href === location.href });
  });
}
