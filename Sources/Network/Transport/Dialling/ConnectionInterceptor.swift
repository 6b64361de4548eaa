// SPDX-License-Identifier: Apache-2.0

package import GRPCCore

/// An interceptor of one connection, over which it makes calls of its own.
package protocol ConnectionInterceptor: ClientInterceptor {
  /// Called once, before any call. The connection owns the interceptor, so keep only a weak reference.
  func attach(to connection: NodeConnection)
}
