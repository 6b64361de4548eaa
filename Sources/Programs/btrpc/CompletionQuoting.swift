// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import ArgumentParser
internal import BlocktreeClient

/// Converts words between the shell and the program during completion.
package enum CompletionQuoting {
  /// The meaning of a partly typed word, without its quotes and backslashes.
  package static func unquotedText(of typed: String) -> String {
    var result = String.UnicodeScalarView()
    var quote: Unicode.Scalar?
    var isEscaped = false
    for scalar in typed.unicodeScalars {
      if isEscaped {
        result.append(scalar)
        isEscaped = false
      } else if scalar == "\\", quote != "'" {
        isEscaped = true
      } else if scalar == quote {
        quote = nil
      } else if quote == nil, scalar == "'" || scalar == "\"" {
        quote = scalar
      } else {
        result.append(scalar)
      }
    }
    return String(result)
  }

  /// A name in the form that ArgumentParser's completion scripts need. Nil if they cannot handle it, or if it contains
  /// control characters.
  ///
  /// Bash expands completions (`compgen -W`), so it would run a name such as `$(reboot)`. Zsh treats the text after a
  /// colon as a description.
  package static func escapedCompletion(_ name: String, to shell: CompletionShell?) -> String? {
    guard Terminal.escaped(name) == name else { return nil }
    switch shell {
    case CompletionShell.bash: return ShellWord.quoted(name)
    case CompletionShell.zsh: return name.replacing("\\", with: "\\\\").replacing(":", with: "\\:")
    default: return name
    }
  }
}
