// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The directory whose services a process delivers messages to: its processes, and the roles of callers in it.
package protocol MessageScope: Sendable {
  /// Whether this process is a member of a cluster, and not a gateway.
  var isMember: Bool { get }
  /// The processes of the directory, including this one.
  func processes() async throws -> [KnownProcess]
  /// Whether this process and the caller are members of the same cluster, and the caller has keys.
  func mayForward(_ caller: VerifiedCredential) -> Bool
  /// Throws unless the caller may see the names of all services.
  func requireListPermission(_ caller: VerifiedCredential) async throws
}
