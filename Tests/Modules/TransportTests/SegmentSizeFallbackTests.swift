// SPDX-License-Identifier: Apache-2.0

import NIOCore
import Testing

@testable import Transport

@Suite("Links that drop large packets")
struct SegmentSizeFallbackTests {
  @Test("Segments are small for a while after a stall, but not after a slow line, a slow reader or a lost ping")
  func fallback() {
    let fallback: SegmentSizeFallback = SegmentSizeFallback()
    let now: NIODeadline = .now()
    var info: KernelTCPInfoLayout = KernelTCPInfoLayout()
    #expect(!fallback.beginIfStalled(info, sentByteCount: 9_000, at: now))
    info.backoffCount = 3
    #expect(!fallback.beginIfStalled(info, sentByteCount: 9_000, at: now))
    info.unacknowledgedSegmentCount = 1
    #expect(!fallback.beginIfStalled(info, sentByteCount: 40, at: now))
    #expect(fallback.segmentByteCount(at: now) == nil)
    #expect(fallback.beginIfStalled(info, sentByteCount: 9_000, at: now))
    #expect(fallback.segmentByteCount(at: now) == 1_200)
    #expect(fallback.segmentByteCount(at: now + .hours(1)) == 0)
  }
}
