import { LogOut, Menu, Moon, Sun } from "lucide-preact";
import { Fragment } from "preact";
import { useState } from "preact/hooks";
import { cluster, interruptedAt, nodes, problems } from "@/api/overview";
import { logOut, session } from "@/api/session";
import { IconButton, Status } from "@/ui";
import logo from "./logo.svg";
import { address } from "./router";
import { Search } from "./Search";
import { type Section, sections } from "./sections";
import { theme, toggleTheme } from "./theme";

/** The navigation. On a phone it is a bar with a menu. */
export function Sidebar() {
  // The menu is open for one address, so following any link closes it.
  const [openAt, setOpenAt] = useState<URL>();
  const isOpen = openAt === address.value;
  return (
    <header class="sidebar" data-open={isOpen}>
      <div class="brand">
        <a href="/">
          <img src={logo} alt="" width={26} height={26} />
          Raftswarm
        </a>
        <IconButton
          icon={Menu}
          label="Menu"
          expanded={isOpen}
          onClick={() => setOpenAt(isOpen ? undefined : address.value)}
        />
      </div>
      <Search />
      <nav aria-label="Main">
        {sections.value.map((section, index, all) => (
          <Fragment key={section.href}>
            {section.group && section.group !== all[index - 1]?.group && <p>{section.group}</p>}
            <SectionLink section={section} />
          </Fragment>
        ))}
      </nav>
      <Account />
    </header>
  );
}

function SectionLink({ section }: { section: Section }) {
  const isCurrent = section.href === `/${address.value.pathname.split("/")[1]}`;
  const found = section.href === "/" ? problems.value : undefined;
  const count = found ? found.problems.filter(({ causeId }) => !causeId).length + found.leftOut : 0;
  return (
    <a href={section.href} aria-current={isCurrent ? "page" : undefined}>
      <section.icon size={16} />
      {section.title}
      {count > 0 && (
        <span class="badge" data-tone="error" title="Problems">
          {count}
        </span>
      )}
    </a>
  );
}

function Account() {
  const isLive = interruptedAt.value === undefined && !cluster.value?.staleSince;
  const manager = nodes.value.get(cluster.value?.managerId ?? "")?.name ?? "a manager";
  const isDark = theme.value === "dark";
  return (
    <div class="account">
      <div class="grow">
        <strong class="truncate">{session.value?.user}</strong>
        <Status tone={isLive ? "ok" : "warning"}>{isLive ? `Live from ${manager}` : "Not live"}</Status>
      </div>
      <IconButton icon={isDark ? Sun : Moon} label={isDark ? "Light theme" : "Dark theme"} onClick={toggleTheme} />
      <IconButton icon={LogOut} label="Log out" onClick={logOut} />
    </div>
  );
}
