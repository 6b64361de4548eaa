/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BLOCKTREE_CEXPAT_SHIM_H
#define BLOCKTREE_CEXPAT_SHIM_H

#if __has_include(<expat.h>)
#include <expat.h>
#else
#error "expat is missing. Install libexpat1-dev."
#endif

#endif
