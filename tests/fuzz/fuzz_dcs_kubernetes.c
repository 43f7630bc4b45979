/* Responses of the Kubernetes API (see lib/dcs_script.h). */
#include "common/dcs/kubernetes/credentials.h"
#include "tests/fuzz/lib/dcs_script.h"

/* The real function reads the environment and a kubeconfig file. */
enum err_code kube_access_open(struct kube_access *a, const json_t *section, struct err *err)
{
	(void)section, (void)err;
	*a = (struct kube_access){ .server = "http://127.0.0.1:1" };
	return ERR_OK;
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	(void)bytes, (void)size;
	dcs_script_run("kubernetes",
		"{\"labels\": {}, \"use_endpoints\": true, \"pod_ip\": \"127.0.0.1\"}", text);
}
