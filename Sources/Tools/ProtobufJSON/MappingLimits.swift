// SPDX-License-Identifier: Apache-2.0

/// The limits of the mapping.
package enum MappingLimits {
  /// For one input: a message in either format, or all descriptors together.
  package static let inputByteCountMax: Int = 16 << 20
  /// For the JSON of one message. Long names can make it far larger than the binary format.
  static let outputByteCountMax: Int = 128 << 20
  /// For nested messages in the binary format, and for nested objects and arrays in JSON.
  static let depthMax: Int = 100
  /// For the full name of a type, a field or a method.
  static let nameByteCountMax: Int = 512
}
