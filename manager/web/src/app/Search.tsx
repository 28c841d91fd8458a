import type { Judgement } from "@proto/overview_pb";
import { Search as SearchIcon } from "lucide-preact";
import { useEffect, useState } from "preact/hooks";
import { nodes, services, tasks } from "@/api/overview";
import { Dialog, Judged } from "@/ui";
import { navigate, path } from "./router";
import { sections } from "./sections";

interface Match {
  kind: string;
  name: string;
  href: string;
  judgement?: Judgement;
}

const MOST_MATCHES = 12;

/** The search over pages, nodes, stacks, services and tasks, which the key `/` opens. */
export function Search() {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    const openOnSlash = (event: KeyboardEvent) => {
      const isTyping = (event.target as Element).closest("input, textarea, select, [contenteditable], dialog");
      if (event.key !== "/" || event.ctrlKey || event.metaKey || isTyping) return;
      event.preventDefault();
      setOpen(true);
    };
    addEventListener("keydown", openOnSlash);
    return () => removeEventListener("keydown", openOnSlash);
  }, []);
  return (
    <>
      <button type="button" class="search-button" onClick={() => setOpen(true)}>
        <SearchIcon size={15} /> Search <kbd>/</kbd>
      </button>
      {isOpen && <SearchDialog onClose={() => setOpen(false)} />}
    </>
  );
}

function SearchDialog({ onClose }: { onClose: () => void }) {
  const [text, setText] = useState("");
  const [position, setPosition] = useState(0);
  const matches = findMatches(text.trim().toLowerCase());
  const onKeyDown = (event: KeyboardEvent) => {
    const chosen = matches[position];
    if (event.key === "ArrowDown") setPosition(Math.min(position + 1, matches.length - 1));
    else if (event.key === "ArrowUp") setPosition(Math.max(position - 1, 0));
    else if (event.key === "Enter" && chosen) {
      navigate(chosen.href);
      onClose();
    } else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Search" onClose={onClose}>
      <input
        role="combobox"
        aria-label="Search"
        aria-expanded={matches.length > 0}
        aria-controls="matches"
        aria-activedescendant={matches[position] && `match-${position}`}
        placeholder="A node, stack, service, task or page"
        autocomplete="off"
        value={text}
        onInput={(event) => {
          setText(event.currentTarget.value);
          setPosition(0);
        }}
        onKeyDown={onKeyDown}
      />
      <div id="matches" class="matches" role="listbox" aria-label="Matches" hidden={matches.length === 0}>
        {matches.map((match, index) => (
          <a
            key={match.href}
            id={`match-${index}`}
            role="option"
            aria-selected={index === position}
            href={match.href}
            onClick={onClose}
          >
            <span class="muted">{match.kind}</span>
            <span class="truncate">{match.name}</span>
            <Judged judgement={match.judgement} />
          </a>
        ))}
      </div>
      {matches.length === 0 && <p class="muted">Nothing has such a name.</p>}
    </Dialog>
  );
}

/** Return what has the text in its name, the shortest names first. */
function findMatches(text: string): Match[] {
  const matches = [...candidates()].filter((match) => match.name.toLowerCase().includes(text));
  if (text) matches.sort((left, right) => left.name.length - right.name.length);
  return matches.slice(0, MOST_MATCHES);
}

function* candidates(): Generator<Match> {
  const stacks = new Set([...services.value.values()].map((service) => service.stack).filter(Boolean));
  for (const name of stacks) yield { kind: "Stack", name, href: path("stacks", name) };
  for (const { name, judgement } of services.value.values())
    yield { kind: "Service", name, judgement, href: path("services", name) };
  for (const { name, judgement } of nodes.value.values())
    yield { kind: "Node", name, judgement, href: path("nodes", name) };
  for (const { title, href } of sections.value) yield { kind: "Page", name: title, href };
  for (const { id, name, judgement } of tasks.value.values())
    yield { kind: "Task", name, judgement, href: path("tasks", id) };
}
