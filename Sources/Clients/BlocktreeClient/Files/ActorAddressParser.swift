// SPDX-License-Identifier: Apache-2.0

/// The address of an actor: `/site-b/nas1@5f1c0e9b22d1a7c4.42`.
enum ActorAddressParser {
  /// The path of its process.
  static func process(of address: String) throws(BlocktreeError) -> String {
    // Use the last `@`: the path can contain others.
    guard let at = address.lastIndex(of: "@"), at > address.startIndex else {
      throw BlocktreeError(
        code: .invalidArgument, reason: .invalidRequest, message: "\(address) is not the address of an actor",
        metadata: ["field": "actor"])
    }
    return String(address[..<at])
  }
}
