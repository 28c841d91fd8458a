/** The buttons for the repairs that the manager names. */
import { Repair_Action as Action, type Repair } from "@proto/overview_pb";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import { restoreAddress } from "@/pages/backups/address";
import { Button } from "@/ui/buttons";
import { DialogButton } from "@/ui/dialogs";
import { Lazy } from "@/ui/loading";

interface Offer {
  label: string;
  /** What the user must be allowed to call. */
  rpc: string;
  /** Without it, the button opens a RepairDialog. */
  href?: string;
}

const loadDialog = async () => (await import("./RepairDialog")).RepairDialog;

/** Return the repairs that this page knows and the user may do. */
export function offered(repairs: Repair[]): Repair[] {
  return repairs.filter((repair) => {
    const offer = offerOf(repair);
    return offer && may({ name: offer.rpc }, repair.owner || undefined);
  });
}

/** The button of the recommended repair. */
export function Repairs({ repairs }: { repairs: Repair[] }) {
  const [first] = offered(repairs);
  return first ? <RepairButton repair={first} isLikeliest /> : null;
}

export function RepairButton({ repair, isLikeliest }: { repair: Repair; isLikeliest?: boolean }) {
  const offer = offerOf(repair);
  if (!offer || !may({ name: offer.rpc }, repair.owner || undefined)) return null;
  const kind = isLikeliest && !repair.isLastResort ? "primary" : undefined;
  if (offer.href) {
    return (
      <Button small kind={kind} href={offer.href}>
        {offer.label}
      </Button>
    );
  }
  return (
    <DialogButton small kind={kind} label={offer.label}>
      {(onClose) => <Lazy load={loadDialog} props={{ repair, onClose }} />}
    </DialogButton>
  );
}

function offerOf({ action, target, nodeId }: Repair): Offer | undefined {
  const escaped = encodeURIComponent(target);
  const offers: Record<Action, Offer | undefined> = {
    [Action.NONE]: undefined,
    [Action.RESTORE_NODE]: {
      label: `Restore the data of ${target}`,
      rpc: "RestoreBackups",
      href: restoreAddress({ from: target }),
    },
    [Action.RESTORE_VOLUME]: {
      label: "Restore",
      rpc: "RestoreBackups",
      href: restoreAddress({ volume: target, from: nodeId }),
    },
    [Action.BACK_UP]: { label: "Back up now", rpc: "RunBackups" },
    [Action.TEST_BACKUP]: { label: "Test again", rpc: "TestBackups" },
    [Action.REVIEW_BACKUPS]: { label: "Accept or restore", rpc: "AcceptBackup", href: `/backups?filter=${escaped}` },
    [Action.ROLL_BACK_STACK]: { label: "Roll back the stack", rpc: "RollbackStack" },
    [Action.ROLL_BACK_SERVICE]: { label: "Roll back the service", rpc: "UpdateService" },
    [Action.RESUME_UPDATE]: { label: "Resume", rpc: "UpdateService" },
    [Action.RUN_AGAIN]: { label: "Run again", rpc: "ChangeServices" },
    [Action.EDIT_STACK]: { label: "Edit the stack", rpc: "DeployStack", href: `/deploy?stack=${escaped}` },
    [Action.RENEW_CERTIFICATE]: { label: "Renew now", rpc: "RenewRouteCertificate" },
    [Action.ACTIVATE_NODE]: { label: `Make ${target} active`, rpc: "UpdateNode" },
    [Action.REMOVE_NODE]: { label: "Remove the node", rpc: "RemoveNode" },
    [Action.CHECK_NODE]: { label: "Check the node", rpc: "CheckNodes", href: path("nodes", target, "doctor") },
    [Action.FREE_SPACE]: { label: "Remove images", rpc: "RemoveImages", href: "/images" },
    [Action.CHANGE_NODES]: { label: "Manage nodes", rpc: "UpdateNode", href: "/nodes" },
    [Action.SET_SECRETS]: { label: "Update the secret", rpc: "UpdateSecret", href: path("secrets", target) },
    [Action.SET_BACKUP_TARGETS]: { label: "Backup targets", rpc: "AddBackupTarget", href: "/settings/backups" },
    [Action.SET_ALERT_CHANNELS]: { label: "Alert channels", rpc: "SetAlertChannel", href: "/settings/alerts" },
    [Action.SET_REGISTRY_LOGINS]: { label: "Registry logins", rpc: "SetLogin", href: "/settings/registries" },
    [Action.SET_ACME]: { label: "ACME settings", rpc: "SetAcme", href: "/settings/certificates" },
  };
  return offers[action];
}
