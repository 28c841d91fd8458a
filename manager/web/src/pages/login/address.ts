/** What the address says about a login: `/login?next=PATH#LINK`, or `#error=TEXT` after a failed single sign-on. */
import { navigate } from "@/app/router";

const LOGIN_PATH = "/login";

/** Return what follows the `#` of /login, and remove it from the address bar. */
export function takeFragment(): { link?: string; failure?: string } {
  const fragment = location.hash.slice(1);
  if (location.pathname !== LOGIN_PATH || !fragment) return {};
  navigate(LOGIN_PATH + location.search, { replace: true });
  const failure = new URLSearchParams(fragment).get("error");
  return failure ? { failure } : { link: fragment };
}

/** Return the path to show after the login. It is never on another site. */
export function destination(): string {
  const { pathname, search } = location;
  const wanted = pathname === LOGIN_PATH ? (new URLSearchParams(search).get("next") ?? "") : pathname + search;
  return /^\/\w/.test(wanted) && !wanted.startsWith(LOGIN_PATH) ? wanted : "/";
}
