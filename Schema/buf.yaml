version: v2
modules:
  - path: .
lint:
  use:
    - STANDARD
    - COMMENT_ENUM
    - COMMENT_ENUM_VALUE
    - COMMENT_FIELD
    - COMMENT_MESSAGE
    - COMMENT_ONEOF
    - COMMENT_RPC
    - COMMENT_SERVICE
  # Clients of health checking and reflection depend on the names in these public definitions.
  ignore:
    - grpc
breaking:
  use:
    # Stored and sent messages stay readable, as protobuf and as JSON. A deleted field or enum value must reserve its
    # number and its name.
    - WIRE_JSON
    # A call or type may be deleted only if scripts/check-schema lists it.
    - PACKAGE_ENUM_NO_DELETE
    - PACKAGE_MESSAGE_NO_DELETE
    - PACKAGE_SERVICE_NO_DELETE
    - RPC_NO_DELETE
    # Stored data needs all of its fields and enum values forever.
    - FIELD_NO_DELETE
    - ENUM_VALUE_NO_DELETE
  # Add a file here only to delete a part that is never written to a disk.
  ignore_only:
    FIELD_NO_DELETE:
      - blocktree/v1/cluster.proto
      - blocktree/v1/member.proto
      - blocktree/v1/sector.proto
      - blocktree/v1/snapshot.proto
    ENUM_VALUE_NO_DELETE:
      - blocktree/v1/errors.proto
