// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
package import Trust

extension NodeTrust.News {
  package init(_ message: Blocktree_V1_TrustNews) {
    self.init(statements: message.statements.map { [UInt8]($0) }, warrants: message.warrants.map { [UInt8]($0) })
  }
}

extension Blocktree_V1_TrustNews {
  package init(_ news: NodeTrust.News) {
    self.init()
    self.statements = news.statements.map { Data($0) }
    self.warrants = news.warrants.map { Data($0) }
  }
}
