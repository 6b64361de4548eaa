// SPDX-License-Identifier: Apache-2.0

/// Why a credential or a grant contradicts the rules for devices.
package enum DeviceRefusal: String, Hashable, Sendable {
  case noPerson = "NO_PERSON"
  case otherRole = "OTHER_ROLE"
  case permissionForDevice = "PERMISSION_FOR_DEVICE"
  case keyForLogin = "KEY_FOR_LOGIN"

  var sentence: String {
    switch self {
    case .noPerson: "The device's user does not exist, or has other keys; see 'btrpc user list'."
    case .otherRole:
      "A user, a device and a login cannot replace one another; name a device with --device, or remove it first."
    case .permissionForDevice:
      "A device has the permissions of its user, and can only get a key to read; grant this to the user."
    case .keyForLogin: "A login cannot hold keys; grant the permission to its user."
    }
  }
}
