/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BLOCKTREE_CSYMMETRIC_H
#define BLOCKTREE_CSYMMETRIC_H

/* AES-256-GCM and SHA-256 on the caller's buffers, by the BoringSSL that swift-crypto contains. The Swift interface of
   swift-crypto allocates and copies on each call, which takes several times as long as decrypting a sector.

   BoringSSL's headers are not included here, because they conflict with those of the copy in swift-nio-ssl. Keys have
   32 bytes, nonces 12, and tags 16. */

/* Writes the 32 bytes of the digest. */
void blocktree_sha256(const void *bytes, unsigned long count, void *digest);

/* Fills a buffer from a cryptographically secure generator. */
void blocktree_random_bytes(void *bytes, unsigned long count);

/* Encrypts `count` bytes from `plain` to `bytes`, which may be equal, and writes the tag. Returns false if that fails. */
_Bool blocktree_aes_gcm_seal(const void *key, const void *nonce, const void *associated, unsigned long associated_count,
                             const void *plain, void *bytes, unsigned long count, void *tag);

/* Decrypts `count` bytes in place. Returns false if the tag does not match; the bytes are then zeros. */
_Bool blocktree_aes_gcm_open(const void *key, const void *nonce, const void *associated, unsigned long associated_count,
                             void *bytes, unsigned long count, const void *tag);

#endif
