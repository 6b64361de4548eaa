// SPDX-License-Identifier: Apache-2.0

import Pacing

extension Pacer {
  /// A link without delay. Its clock stands still, so that counts of writes do not depend on the machine's load.
  static func local() -> Pacer {
    let pacer = Pacer { 0 }
    pacer.setRoundTrips(.withoutNetwork)
    return pacer
  }
}
