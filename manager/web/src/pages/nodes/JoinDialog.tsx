import { Control } from "@proto/control_pb";
import { useState } from "preact/hooks";
import { useQuery } from "@/api/hooks";
import { CodeBlock, Dialog, Loaded, Select } from "@/ui";

const ROLES = [
  ["worker", "Worker: runs tasks"],
  ["manager", "Manager: also keeps the cluster's state"],
] as const;

/** The command that joins a machine. The tokens are read only while this is open. */
export function JoinDialog({ onClose }: { onClose: () => void }) {
  const [role, setRole] = useState("worker");
  const reading = useQuery(Control.method.getJoinTokens, {});
  return (
    <Dialog title="Add a node" onClose={onClose}>
      <Select label="Role" value={role} onChange={setRole} options={ROLES} />
      <p>Install Docker and Raftswarm on the machine, and run this there as root:</p>
      <Loaded reading={reading}>
        {({ tokens, managerAddresses: [address = ""] }) => (
          <CodeBlock
            text={`swarm-cli join --token ${role === "manager" ? tokens?.manager : tokens?.worker} ${quoted(address)}`}
          />
        )}
      </Loaded>
      <p class="muted">
        The token is a password: anyone who has it can join the cluster.
        {reading.data?.tokens?.endsAt && " It ends within a day."}
      </p>
    </Dialog>
  );
}

/** Quote a word for a shell, which would take the brackets of an IPv6 address for a pattern. */
function quoted(word: string): string {
  return /^[\w.:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
