// SPDX-License-Identifier: Apache-2.0

package import Trust

extension Client {
  /// Opens the sessions for changes of names and of open files in a directory, so that the first changes need not wait
  /// for them. After a failure, those changes try again.
  package func openSessions(for directory: TreePath) async {
    await withDiscardingTaskGroup { group in
      for kind in [OperationIDSequence.small, .openFile] {
        group.addTask {
          try? await self.core.performRouted(directory.description, timeout: self.timeout, isMutation: false) {
            attempt in
            try await attempt.cluster.withOperationID(timeout: self.timeout, &attempt.clusterCallState, for: kind) {
              _, _, _ in
            }
          }
        }
      }
    }
  }
}
