/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BLOCKTREE_CZLIB_SHIM_H
#define BLOCKTREE_CZLIB_SHIM_H

#include <zlib.h>

/* Swift does not import the macro. Takes zlib's and gzip's format. */
static inline int blocktree_inflate_init(z_stream *stream) { return inflateInit2(stream, 15 + 32); }

#endif
