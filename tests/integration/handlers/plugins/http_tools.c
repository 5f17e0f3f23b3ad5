/* Tools that post their request with libcurl, for the effects matrix and the generated programs.
 *
 * The environment variable that TOOLS names lists them as NAME=URL or NAME=URL=LOOKUP_URL,
 * separated by spaces. A lookup appends the key to its URL. The test's [tool.NAME] sections have
 * the options. The list is not known at compile time, so this file fills the registry itself. */
#include <curl/curl.h>
#include <holdfast/worker.h>

enum { MAX_TOOLS = 100, CONNECT_MS = 500 };

static struct web_tool {
    struct hfi_tool declared; /* first, so that the two can be cast */
    const char *url, *lookup_url;
} tools[MAX_TOOLS];

struct response {
    char body[4096];
    size_t length;
    long status; /* 0 unless it is complete */
    bool sent;
};

static size_t receive(char *bytes, size_t size, size_t count, void *opaque)
{
    struct response *response = opaque;
    if (size * count >= sizeof response->body - response->length)
        return 0;
    memcpy(response->body + response->length, bytes, size * count);
    response->length += size * count;
    return size * count;
}

static int check_stop(void *op, curl_off_t, curl_off_t, curl_off_t, curl_off_t)
{
    return hf_should_stop((struct hf_op *)op);
}

/* A GET if `body` is NULL. Each has a connection of its own, so libcurl never repeats it. */
static struct response exchange(struct hf_op *op, const char *url, const char *body)
{
    struct response response = {};
    CURL *curl = curl_easy_init();
    struct curl_slist *headers =
        curl_slist_append(NULL, hf_format(op, "Idempotency-Key: %s", op->key));
    curl_easy_setopt(curl, CURLOPT_URL, url);
    curl_easy_setopt(curl, CURLOPT_PROXY, "");
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, (long)CONNECT_MS);
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, receive);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, &response);
    curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
    curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, check_stop);
    curl_easy_setopt(curl, CURLOPT_XFERINFODATA, op);
    if (body != NULL)
        curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
    if (curl_easy_perform(curl) == CURLE_OK)
        curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &response.status);
    long request_bytes = 0;
    curl_easy_getinfo(curl, CURLINFO_REQUEST_SIZE, &request_bytes);
    response.sent = request_bytes > 0;
    curl_easy_cleanup(curl);
    curl_slist_free_all(headers);
    return response;
}

static void succeed(struct hf_op *op, const struct response *response)
{
    yyjson_doc *doc = yyjson_read(response->body, response->length, 0);
    hf_done(op, yyjson_doc_get_root(doc));
    yyjson_doc_free(doc);
}

static const struct web_tool *tool_of(const struct hf_op *op)
{
    return (const struct web_tool *)hfi_find_tool(op->tool);
}

static void post(struct hf_op *op)
{
    char *body = yyjson_val_write(op->request, 0, NULL);
    struct response response = exchange(op, tool_of(op)->url, body);
    free(body);
    if (response.status == 200)
        succeed(op, &response);
    else if (response.status == 400)
        hf_reject_key(op, NULL, "status 400");
    else if (!response.sent)
        hf_not_sent(op, "no connection", HF_BACKOFF);
}

static void look_up(struct hf_op *op)
{
    struct response response =
        exchange(op, hf_format(op, "%s%s", tool_of(op)->lookup_url, op->key), NULL);
    if (response.status == 200)
        succeed(op, &response);
    else if (response.status == 404)
        hf_absent(op);
}

[[gnu::constructor]] static void declare_tools(void)
{
    static char list[32768];
    (void)snprintf(list, sizeof list, "%s", getenv(TOOLS) != NULL ? getenv(TOOLS) : "");
    char *rest = list[0] != '\0' ? list : NULL;
    for (struct web_tool *tool = tools; rest != NULL && tool < tools + MAX_TOOLS; tool++) {
        char *item = strsep(&rest, " ");
        hfi_add_tool(&tool->declared, strsep(&item, "="), post);
        tool->url = strsep(&item, "=");
        tool->lookup_url = item;
        tool->declared.options.lookup = item != NULL ? look_up : NULL;
    }
}
