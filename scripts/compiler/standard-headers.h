/* SPDX-License-Identifier: Apache-2.0 */
/* The C++ headers that most files of BoringSSL include. */
#include <algorithm>
#include <array>
#include <atomic>
#include <iterator>
#include <memory>
#include <optional>
#include <string_view>
#include <type_traits>
#include <utility>
