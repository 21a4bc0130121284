//go:build integration && unix && !race

package packaging

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestTheDocumentedRotationReachesThePods(t *testing.T) {
	needHelm(t)
	page, err := os.ReadFile(root + "/docs/operate/kubernetes.md")
	setting := regexp.MustCompile(`options\.http-previous-token-file=\S+`).FindString(string(page))
	if err != nil || !strings.Contains(string(page), "stringData: {"+path.Base(setting)+":") {
		t.Fatalf("the manual does not add the file of %q to the Secret: %v", setting, err)
	}
	for volume, values := range map[string]string{"secret": "httpToken.enabled=true", "token": "httpToken.existingSecret=own"} {
		pod := statefulSet(t, values, strings.Replace(setting, "/secret/", "/"+volume+"/", 1)).pod()
		file := path.Join(path.Dir(pod.Spec.Containers[0].variable("STINT_HTTP_TOKEN_FILE")), path.Base(setting))
		if !regexp.MustCompile(`http-previous-token-file"?: "?` + file).MatchString(pod.options()) {
			t.Errorf("%s: the pod's options lack %s:\n%s", values, file, pod.options())
		}
		mountsAllKeys := slices.ContainsFunc(pod.Spec.Volumes, func(v map[string]any) bool {
			secret, ok := v["secret"].(map[string]any)
			return ok && v["name"] == volume && secret["items"] == nil
		})
		if !mountsAllKeys {
			t.Errorf("%s: no volume has the whole Secret: %v", values, pod.Spec.Volumes)
		}
	}
}
