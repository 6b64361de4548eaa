// SPDX-License-Identifier: Apache-2.0

// Swift 6.3 miscompiles this program with `-O`: it drops the first store to `page.next`. See Package.swift.

struct Page {
  var next: UInt64?
  var items: [Int] = []
}

struct Unsupported: Error { let code: Int }

@inline(never) @_optimize(none) func emptyPage() -> Page { Page() }
@inline(never) @_optimize(none) func fetchNext() async throws -> UInt64 { 0 }

@inline(never) @_optimize(none) @_semantics("optimize.sil.specialize.generic.never")
func call<Value>(_ body: @escaping @Sendable () async throws -> Value) async throws -> Value { try await body() }

let result: Page = try await call {
  do {
    let next: UInt64 = try await fetchNext()
    var page: Page = emptyPage()
    if next > 0 { page.next = next }
    return page
  } catch let error as Unsupported where error.code == 1 {
    return emptyPage()
  }
}
print(result.next == nil ? "correct" : "miscompiled")
