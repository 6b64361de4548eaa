// SPDX-License-Identifier: Apache-2.0

/// The part of a folder that a request asks for, and its order.
package struct ListingQuery: Sendable {
  enum Order: String, Sendable {
    case name, size, time
  }

  enum Layout: String, Sendable {
    case list, album
  }

  var order: Order
  var isReversed: Bool
  var searchText: String
  /// Nil lets the folder's files decide.
  var layout: Layout?
  /// Counted from 1.
  var page: Int

  package init(_ query: FormFields) {
    self.order = query["sort"].flatMap(Order.init) ?? .name
    self.isReversed = query.contains("reverse")
    self.searchText = query["find"] ?? ""
    self.layout = query["view"].flatMap(Layout.init)
    self.page = max(1, query["page"].flatMap { Int($0) } ?? 1)
  }

  /// Unless reversed, names begin with A, sizes with the largest, and times with the newest.
  var isAscending: Bool { (self.order == .name) != self.isReversed }

  /// The fields that a new search keeps.
  private var settings: [(name: String, value: String)] {
    [("sort", self.order.rawValue)] + (self.isReversed ? [("reverse", "1")] : [])
      + (self.layout.map { [("view", $0.rawValue)] } ?? [])
  }

  /// The relative address of this query after a change.
  func address(_ change: (inout ListingQuery) -> Void) -> String {
    var query: ListingQuery = self
    change(&query)
    var fields: [String] = query.settings.map { "\($0.name)=\($0.value)" }
    if !query.searchText.isEmpty { fields.append("find=" + PercentEncoding.encoded(query.searchText.utf8)) }
    if query.page > 1 { fields.append("page=\(query.page)") }
    return "?" + fields.joined(separator: "&")
  }

  var searchForm: HTML {
    let field: HTML = HTML(
      "input",
      [
        "type": "search", "id": "filter", "name": "find", "value": self.searchText, "maxlength": "255",
        "autocomplete": "off", "placeholder": "Search", "aria-label": "Search",
      ])
    return HTML("form", ["role": "search"], field, .all(self.settings.map { .hidden($0.name, $0.value) }))
  }
}
