/* Makes the bundled OpenSSL and libcurl trust the system's certificate authorities.
 *
 * Their compiled-in locations exist on no system. The program therefore exports its own versions of
 * the functions that read those locations, which also serve libpq, librdkafka and plugins.
 * Environment variables would reach applications. */
#include "net/authorities_int.h"

#include <curl/curl.h>
#include <openssl/err.h>
#include <openssl/x509_vfy.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#ifdef HOLDFAST_BUNDLED
#define EXPORTED __attribute__((visibility("default")))

static const char *libcurl_default;

/* curl_version_info() is not thread-safe. */
__attribute__((constructor)) static void find_libcurl_default(void)
{
    libcurl_default = curl_version_info(CURLVERSION_NOW)->cainfo;
}

static const char *system_bundle(void)
{
    static const char *const files[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Arch */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, RHEL */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem", NULL};
    const char *const *file = files;
    while (*file != NULL && access(*file, R_OK) != 0)
        file++;
    return *file;
}

/* As in OpenSSL, a default location may be NULL or missing. */
static void add(X509_STORE *store, const char *file, const char *directory, OSSL_LIB_CTX *context,
                const char *properties)
{
    (void)X509_STORE_load_file_ex(store, file, context, properties);
    (void)X509_STORE_load_path(store, directory);
    ERR_clear_error();
}

EXPORTED int X509_STORE_set_default_paths_ex(X509_STORE *store, OSSL_LIB_CTX *context,
                                             const char *properties)
{
    const char *file = getenv("SSL_CERT_FILE"), *directory = getenv("SSL_CERT_DIR");
    add(store, file, directory, context, properties);
    if (file == NULL || directory == NULL) /* it takes both to replace a distribution's defaults */
        add(store, system_bundle(), "/etc/ssl/certs", context, properties);
    return 1;
}

/* libcrypto's own calls do not reach the function above. */
EXPORTED int X509_STORE_set_default_paths(X509_STORE *store)
{
    return X509_STORE_set_default_paths_ex(store, NULL, NULL);
}

EXPORTED int X509_STORE_load_file(X509_STORE *store, const char *file)
{
    if (file == NULL || strcmp(file, libcurl_default) != 0)
        return X509_STORE_load_file_ex(store, file, NULL, NULL);
    add(store, getenv("SSL_CERT_FILE"), getenv("SSL_CERT_DIR"), NULL, NULL);
    add(store, system_bundle(), "/etc/ssl/certs", NULL, NULL);
    return 1;
}

void authorities_system_paths(const char *ret[AUTHORITIES_SYSTEM_PATHS])
{
    ret[0] = system_bundle();
    ret[1] = getenv("SSL_CERT_FILE");
}
#else
void authorities_system_paths(const char *ret[AUTHORITIES_SYSTEM_PATHS])
{
    const curl_version_info_data *libcurl = curl_version_info(CURLVERSION_NOW);
    ret[0] = libcurl->cainfo;
    ret[1] = libcurl->capath;
}
#endif
