import type { LogSource } from "@proto/containers_pb";
import { ArrowDown } from "lucide-preact";
import { useMemo, useRef, useState } from "preact/hooks";
import { Button, counted, serviceColour } from "@/ui";
import type { LogLine } from "./LogParser";
import { patternOf } from "./useLog";

const LINES_AT_A_TIME = 150;
const SHOWN_CHARACTERS = 2000;
const AT_THE_END_PX = 8;
const NEAR_THE_TOP_PX = 600;

interface Look {
  search: string;
  showsTimes: boolean;
  /** Unset where all lines have one source. */
  nameOf?: (source: LogSource) => string;
}

/**
 * The end of a log. Scrolling up holds the lines still, and draws earlier ones as they are needed.
 *
 * The box is a reversed column, so it scrolls from its end: new lines and earlier ones need no correction of the position.
 */
export function LogLines({ lines, wraps, ...look }: Look & { lines: LogLine[]; wraps: boolean }) {
  const box = useRef<HTMLDivElement>(null);
  const [held, setHeld] = useState<{ lines: LogLine[]; count: number }>();
  const shown = (held?.lines ?? lines).slice(-(held?.count ?? LINES_AT_A_TIME));
  const sourceWidth = Math.max(...shown.map((line) => look.nameOf?.(line.source).length ?? 0));

  function onScroll({ scrollTop, scrollHeight, clientHeight }: HTMLElement): void {
    const isNearTop = scrollHeight - clientHeight + scrollTop < NEAR_THE_TOP_PX;
    if (scrollTop > -AT_THE_END_PX) setHeld(undefined);
    else if (!held) setHeld({ lines, count: 2 * LINES_AT_A_TIME });
    else if (isNearTop && held.count < held.lines.length) setHeld({ ...held, count: held.count + LINES_AT_A_TIME });
  }

  function follow(): void {
    box.current?.scrollTo({ top: 0 });
    box.current?.focus();
  }

  return (
    <>
      <div
        ref={box}
        class="log-box"
        role="log"
        aria-label="Log lines"
        aria-live="off"
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
        tabIndex={0}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        <div class="mono" data-wraps={wraps} style={{ "--source-width": `${sourceWidth}ch` }}>
          {shown.map((line) => (
            <Line key={line.key} line={line} {...look} />
          ))}
        </div>
      </div>
      {held && (
        <div class="log-follow">
          <Button kind="primary" small icon={ArrowDown} onClick={follow}>
            {held.lines.at(-1) === lines.at(-1) ? "Go to the end" : "Follow new lines"}
          </Button>
        </div>
      )}
    </>
  );
}

function Line({ line, search, showsTimes, nameOf }: Look & { line: LogLine }) {
  const [isWhole, setWhole] = useState(false);
  return useMemo(() => {
    const text = isWhole ? line.text : line.text.slice(0, SHOWN_CHARACTERS);
    const hidden = line.text.length - text.length;
    return (
      <div class="log-line" data-stderr={line.isStderr}>
        {showsTimes && <time title={line.at}>{localTime(line.at)}</time>}
        {nameOf && (
          <span class="service-text" style={serviceColour(line.source.service)}>
            {nameOf(line.source)}
          </span>
        )}
        <span class="log-text">
          {search ? marked(text, search) : text}
          {hidden > 0 && (
            <button type="button" onClick={() => setWhole(true)}>
              Show {counted(hidden, "more character")}
            </button>
          )}
        </span>
      </div>
    );
  }, [line, search, showsTimes, nameOf, isWhole]);
}

function marked(text: string, search: string) {
  return text.split(patternOf(search)).map((part, index) => (index % 2 ? <mark key={index}>{part}</mark> : part));
}

/** Format a line's time in the browser's zone: "12-22 19:00:00.123". */
function localTime(at: string): string {
  const date = new Date(`${at.slice(0, 23)}Z`);
  const shifted = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return shifted.toJSON()?.slice(5, 23).replace("T", " ") ?? at;
}
