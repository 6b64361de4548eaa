/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BLOCKTREE_CNGHTTP2_SHIM_H
#define BLOCKTREE_CNGHTTP2_SHIM_H

#include <sys/types.h>

#if __has_include(<nghttp2/nghttp2.h>)
#include <nghttp2/nghttp2.h>
#else
#error "nghttp2 is missing. Install libnghttp2-dev."
#endif

/* Exists from nghttp2 1.67. Weak, because the library at run time can be older or newer than its headers. */
__attribute__((weak)) void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option, uint64_t burst, uint64_t rate);

/* Turns off the limit on "glitches" in the versions before 1.69, which count DATA for closed streams against it. */
static inline void blocktree_nghttp2_allow_late_data(nghttp2_option *option) {
  if (nghttp2_option_set_glitch_rate_limit && !nghttp2_version(0x014500)) {
    nghttp2_option_set_glitch_rate_limit(option, UINT64_MAX, UINT64_MAX);
  }
}

#endif
