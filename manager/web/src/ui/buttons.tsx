import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { errorText, toast } from "./notices";

export interface ButtonLook {
  kind?: "primary" | "danger";
  icon?: LucideIcon;
  small?: boolean;
}

interface Clickable {
  /** While its promise is pending the button takes no click. Its error is shown as a toast. */
  onClick?: () => unknown;
  disabled?: boolean;
  /** Of a button that toggles something. */
  pressed?: boolean;
}

/** A button, or with `href` a link that looks like one. */
export function Button(
  props: ButtonLook & Clickable & { href?: string; submit?: boolean; children: ComponentChildren },
) {
  const behaviour = useClick(props);
  const look = { class: "button", "data-kind": props.kind, "data-small": props.small };
  const content = (
    <>
      {props.icon && <props.icon size={15} />}
      {props.children}
    </>
  );
  if (props.href)
    return (
      <a {...look} href={props.href}>
        {content}
      </a>
    );
  return (
    <button type={props.submit ? "submit" : "button"} {...look} {...behaviour}>
      {content}
    </button>
  );
}

export function IconButton(props: Clickable & { icon: LucideIcon; label: string; expanded?: boolean }) {
  return (
    <button
      type="button"
      class="icon-button"
      title={props.label}
      aria-label={props.label}
      aria-expanded={props.expanded}
      {...useClick(props)}
    >
      <props.icon size={16} />
    </button>
  );
}

function useClick({ onClick, disabled, pressed }: Clickable) {
  const [isBusy, setBusy] = useState(false);
  async function run(): Promise<void> {
    if (isBusy) return;
    setBusy(true);
    try {
      await onClick?.();
    } catch (thrown) {
      toast(errorText(thrown), "error");
    }
    setBusy(false);
  }
  return { onClick: run, disabled, "aria-busy": isBusy, "aria-pressed": pressed };
}
