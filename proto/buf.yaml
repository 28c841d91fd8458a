# The rules of `buf lint` and `buf breaking`, which scripts/check runs.
version: v2
lint:
  use:
    - STANDARD
  # The released API differs from these rules, and additions follow its style.
  except:
    # All files are in swarm_api, which is also the Python package.
    - DIRECTORY_SAME_PACKAGE
    - PACKAGE_DIRECTORY_MATCH
    # Services have plain names, and RPCs share messages.
    - SERVICE_SUFFIX
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
  ignore_only:
    # These copy messages of other projects.
    PACKAGE_VERSION_SUFFIX:
      - swarm_api/buildkit.proto
      - swarm_api/containerd.proto
    # These have released enums whose zero has a meaning. JSON leaves a zero out, so begin a new enum with _UNSPECIFIED.
    ENUM_ZERO_VALUE_SUFFIX:
      - swarm_api/alert_state.proto
      - swarm_api/backup_restore_state.proto
      - swarm_api/buildkit.proto
      - swarm_api/ca.proto
      - swarm_api/containers.proto
      - swarm_api/control.proto
      - swarm_api/events.proto
      - swarm_api/images.proto
      - swarm_api/node.proto
      - swarm_api/node_readings.proto
      - swarm_api/objects.proto
      - swarm_api/overview.proto
      - swarm_api/routing.proto
      - swarm_api/specs.proto
      - swarm_api/standalone.proto
      - swarm_api/trace.proto
      - swarm_api/types.proto
breaking:
  use:
    - FILE
    - FIELD_NO_DELETE_UNLESS_NAME_RESERVED
    - FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED
  # A field that the previous release does not read may go, but never one of a spec.
  except:
    - FIELD_NO_DELETE
  # IssueAdminCertificate and OVERLAY_ENCRYPTION_AUTO are gone.
  ignore_only:
    ENUM_VALUE_SAME_NAME: [swarm_api/node.proto]
    RPC_NO_DELETE: [swarm_api/ca.proto]
    MESSAGE_NO_DELETE: [swarm_api/ca.proto]
