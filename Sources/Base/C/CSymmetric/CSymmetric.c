/* SPDX-License-Identifier: Apache-2.0 */
#include "CSymmetric.h"

#include <CCryptoBoringSSL_aead.h>
#include <CCryptoBoringSSL_err.h>
#include <CCryptoBoringSSL_mem.h>
#include <CCryptoBoringSSL_rand.h>
#include <CCryptoBoringSSL_sha.h>

enum { key_count = 32, nonce_count = 12, tag_count = 16 };

void blocktree_sha256(const void *bytes, unsigned long count, void *digest) { SHA256(bytes, count, digest); }

/* BoringSSL aborts the process rather than return bytes that are not random. */
void blocktree_random_bytes(void *bytes, unsigned long count) { RAND_bytes(bytes, count); }

static _Bool begin(EVP_AEAD_CTX *context, const void *key) {
  return EVP_AEAD_CTX_init(context, EVP_aead_aes_256_gcm(), key, key_count, tag_count, NULL);
}

/* Erases the expanded key, and the thread's error after a failure. */
static _Bool end(EVP_AEAD_CTX *context, _Bool has_succeeded) {
  EVP_AEAD_CTX_cleanup(context);
  OPENSSL_cleanse(context, sizeof *context);
  if (!has_succeeded) ERR_clear_error();
  return has_succeeded;
}

_Bool blocktree_aes_gcm_seal(const void *key, const void *nonce, const void *associated, unsigned long associated_count,
                             const void *plain, void *bytes, unsigned long count, void *tag) {
  EVP_AEAD_CTX context;
  size_t written_tag_count;
  return end(&context, begin(&context, key) &&
                           EVP_AEAD_CTX_seal_scatter(&context, bytes, tag, &written_tag_count, tag_count, nonce,
                                                     nonce_count, plain, count, NULL, 0, associated, associated_count));
}

_Bool blocktree_aes_gcm_open(const void *key, const void *nonce, const void *associated, unsigned long associated_count,
                             void *bytes, unsigned long count, const void *tag) {
  EVP_AEAD_CTX context;
  return end(&context, begin(&context, key) && EVP_AEAD_CTX_open_gather(&context, bytes, nonce, nonce_count, bytes, count,
                                                                        tag, tag_count, associated, associated_count));
}
