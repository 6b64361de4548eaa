// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials

/// A change to an extended attribute.
public enum ExtendedAttributeChange: Hashable, Sendable {
  /// Sets the value, whether the attribute exists or not.
  case set([UInt8])
  /// Sets the value; the attribute must not exist.
  case create([UInt8])
  /// Sets the value; the attribute must exist.
  case replace([UInt8])
  /// Removes the attribute, which must exist.
  case remove
}

extension ExtendedAttributeChange {
  func apply(to request: inout Blocktree_V1_ChangeExtendedAttributeRequest, _ name: String) {
    request.attribute.name = name
    switch self {
    case .set(let value): (request.change, request.attribute.value) = (.set, Data(value))
    case .create(let value): (request.change, request.attribute.value) = (.create, Data(value))
    case .replace(let value): (request.change, request.attribute.value) = (.replace, Data(value))
    case .remove: request.change = .remove
    }
  }
}
