# Takes OpenTofu's state, and lists each recorded resource with its owners. It may be destroyed once one of those nodes leaves.

def mentions($node): test("(^|[^a-zA-Z0-9])\($node | gsub("[.]"; "[.]"))($|[^a-zA-Z0-9])");

[inputs.resources[]? | select(.mode == "managed") | . as $block | .instances[] | {
  name: $block.name,
  block: ([$block.module // "", $block.type, $block.name] | join(".") | gsub("\\[[^]]*\\]"; "")),
  keys: [(.index_key | values | tostring), ($block.module // "" | scan("\\[\"?([^]\"]*)")[])],
  id: (.attributes.id | tojson),
  input: (select($block.type == "terraform_data").attributes.input.value? // null),
}] as $instances
| (first($instances[] | select(.name == "record").input | fromjson? | select(.cluster? == $query.cluster)) // null) as $record
| ($instances | group_by(.id) | map({key: .[0].id, value: .}) | from_entries) as $by_id

| def ownership:
    ($by_id[.id] // []) as $found
    | [$record.nodes[] | select(IN($found[].keys[]))] as $keyed
    | [$record.nodes[] | select(. as $node | any($found[] | .name, .keys[]; mentions($node)))] as $mentioned
    | if .node != "" then {owners: [.node]}
      elif $keyed != [] then {owners: $keyed}
      elif $mentioned != [] then {owners: $mentioned}
      elif $found != [] and all($found[]; .keys == []) then {owners: []}
      # One of several instances may belong to any node, and so may a value that is no ID.
      else {owners: $record.nodes, block: $found[0].block}
      end;

{json: ({
  $is_readable,
  is_upgrade: ($record == null and any($instances[]; .name == "machine" and (.input.CLUSTER? // null) == $query.cluster)),
  nodes: ($record.nodes // []),
  resources: [$record.resources[]? | {id, block: null} + ownership],
} | tojson)}
