import { Control } from "@proto/control_pb";
import { type Network, ObjectKind } from "@proto/objects_pb";
import { Plus } from "lucide-preact";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { navigate, path } from "@/app/router";
import { nameColumn, timeColumn, usedByColumn, useServicesOf } from "@/resources/objects";
import { ActionDialog, Checkbox, type Column, DialogButton, Empty, Loaded, Page, Table, TextField } from "@/ui";
import { Properties, propertiesOf, subnetsOf } from "./properties";

export function NetworksPage() {
  const reading = useQuery(Control.method.listNetworks, {}, [ObjectKind.NETWORK]);
  const columns: Column<Network>[] = [
    nameColumn("networks"),
    {
      title: "Kind",
      value: (network) => propertiesOf(network).join(" "),
      cell: (network) => <Properties network={network} />,
    },
    { title: "Subnet", value: subnetsOf, cell: (network) => <code>{subnetsOf(network)}</code> },
    usedByColumn(useServicesOf(ObjectKind.NETWORK)),
    timeColumn("Created", "createdAt"),
  ];
  const actions = may(Control.method.createNetwork) && (
    <DialogButton label="New network" kind="primary" icon={Plus}>
      {(close) => <CreateDialog onClose={close} />}
    </DialogButton>
  );
  const empty = <Empty title="No networks">A stack gets a network when it is deployed.</Empty>;
  return (
    <Page title="Networks" summary="Services in one network reach each other by name." actions={actions}>
      <Loaded reading={reading}>
        {({ networks }) => (
          <Table filterable label="Networks" rows={networks} rowKey={({ id }) => id} columns={columns} empty={empty} />
        )}
      </Loaded>
    </Page>
  );
}

function CreateDialog({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState("");
  const [subnet, setSubnet] = useState("");
  const [internal, setInternal] = useState(false);
  const [attachable, setAttachable] = useState(false);
  const [encrypted, setEncrypted] = useState(false);
  async function create(): Promise<void> {
    const ipam = subnet.trim() ? [{ subnet: subnet.trim() }] : [];
    const driverOpts = encrypted ? { encrypted: "true" } : undefined;
    const spec = { annotations: { name: name.trim() }, ipam, internal, attachable, driverOpts };
    await call(Control.method.createNetwork, { spec });
    navigate(path("networks", name.trim()));
  }
  return (
    <ActionDialog title="New overlay network" action="Create network" onSubmit={create} onClose={onClose}>
      <TextField required label="Name" value={name} onChange={setName} />
      <TextField
        label="Subnet"
        hint="Such as 10.20.0.0/24. Leave it empty to let the cluster choose."
        value={subnet}
        onChange={setSubnet}
      />
      <Checkbox label="Internal" hint="It has no route to the outside." value={internal} onChange={setInternal} />
      <Checkbox label="Attachable" hint="Plain containers may join it." value={attachable} onChange={setAttachable} />
      <Checkbox
        label="Always encrypted"
        hint="Between nodes, whatever the cluster's setting is."
        value={encrypted}
        onChange={setEncrypted}
      />
    </ActionDialog>
  );
}
