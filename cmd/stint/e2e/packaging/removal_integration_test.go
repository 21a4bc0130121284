//go:build integration && unix && !race

package packaging

import (
	"regexp"
	"strings"
	"testing"
)

const (
	limits      = "policies.api.x=1,rules[0].name=a,envoyRules.api.domain=api,envoyRules.web.domain=web"
	protections = "users.existingSecret=users,tls.existingSecret=tls,tls.mutual=true,httpToken.existingSecret=token,options.requirepass-file=/etc/own," +
		"networkPolicy.enabled=true,networkPolicy.from[0].podSelector.matchLabels.app=shop,backup.schedule=@daily," +
		"service.type=LoadBalancer,service.loadBalancerSourceRanges={10.0.0.0/8}"
)

func installWith(t *testing.T, settings string) map[string]string {
	t.Helper()
	return install(t, "stint", chart, "--set=image=stint,existingSecret=mine,"+settings)
}

func TestTheChartNamesEachForgottenFlagAndTheWayToRemoveIt(t *testing.T) {
	needHelm(t)
	live := installWith(t, limits+","+protections)
	out, err := upgrade(t, live, limits+","+protections)
	wantOutcome(t, "the same values", out, err)

	const forgetful = "existingSecret=,service.type=LoadBalancer"
	out, err = upgrade(t, live, forgetful)
	wantOutcome(t, "no values", out, err, "all policies (--set-file policies=FILE)", "all rules (--set-file rules=FILE)",
		"--set-file envoyRules.api=FILE", "--set-file envoyRules.web=FILE", "--set users.existingSecret", "--set tls.existingSecret", "--set tls.mutual",
		"--set existingSecret", "--set httpToken.existingSecret", "--set options.requirepass-file", "--set networkPolicy.enabled", "--set networkPolicy.from",
		"--set service.loadBalancerSourceRanges", "--set backup.schedule", "stint apply --remove rules", "stint apply --remove envoy-rules")
	advice := regexp.MustCompile(`add --set '(.*)'`).FindSubmatch(out)
	if advice == nil {
		t.Fatalf("there is no way out in\n%s", out)
	}
	out, err = upgrade(t, live, forgetful+","+string(advice[1]))
	wantOutcome(t, string(advice[1]), out, err)
}

func TestTheChartTellsARemovalFromAnEdit(t *testing.T) {
	needHelm(t)
	const ownFiles = "options.policies=/own/policies.yaml,options.rules=/own/rules.yaml,options.envoy-rules=/own/envoy"
	for installed, upgrades := range map[string]map[string][]string{
		limits: {
			"policies.b.x=1,rules[0].name=b,envoyRules.renamed.domain=api,envoyRules.web.domain=edited": nil,
			limits + ",options.requirepass=a-long-password":                                             nil,
			ownFiles + ",confirmRemoval={envoyRules.api,envoyRules.web}":                                nil,

			"policies=policies: {} # none,rules=rules: [],envoyRules.api.domain=api":   {"confirmRemoval={policies,rules,envoyRules.web}"},
			"envoyRules.api.domain=api,envoyRules.web.domain=web,confirmRemoval=rules": {"remove:\n  all policies (--set-file policies=FILE)\nIf", "={rules,policies}"},
			limits + ",options.requirepass=,httpToken.enabled=":                        {"an empty options.requirepass", "={httpToken.enabled,password}"},
		},
		ownFiles + ",options.aclfile=/own/users.acl,options.requirepass=a-long-password": {
			"replicas=3": {"={options.policies,options.rules,options.envoy-rules,options.requirepass,options.aclfile}"},
		},
	} {
		live := installWith(t, installed)
		for settings, refusal := range upgrades {
			out, err := upgrade(t, live, settings)
			wantOutcome(t, settings, out, err, refusal...)
			if err != nil && strings.Contains(string(out), "a-long-password") {
				t.Errorf("%s: the refusal shows the password:\n%s", settings, out)
			}
		}
	}
}

func TestTheChartGuardsEachEnvoyFile(t *testing.T) {
	needHelm(t)
	live := installWith(t, "envoyRules.a.domain=api,envoyRules.b.domain=api,envoyRules.blank=# nothing,options.envoy-rules=/etc/envoy-rules")
	for settings, refusal := range map[string][]string{
		"envoyRules.a.domain=api":                                        {"confirmRemoval={envoyRules.b}"},
		"envoyRules.a.domain=api,envoyRules.b=":                          {"confirmRemoval={envoyRules.b}"},
		"envoyRules.a.domain=api,envoyRules.c.domain=web":                {"confirmRemoval={envoyRules.b}"},
		"envoyRules.c.domain=api":                                        {"confirmRemoval={envoyRules.a,envoyRules.b}"},
		"envoyRules.c.domain=api,confirmRemoval=envoyRules.a":            nil,
		"envoyRules.a.domain=api,envoyRules.c=# first\n---\ndomain: api": nil,
	} {
		out, err := upgrade(t, live, settings)
		wantOutcome(t, settings, out, err, refusal...)
	}
}

func TestTheChartCountsOptionsInVariables(t *testing.T) {
	needHelm(t)
	const variables = "extraEnv[0].name=STINT_RULES,extraEnv[0].value=/own/rules.yaml,extraEnv[1].name=STINT_ENVOY_RULES,extraEnv[1].value=/own/envoy," +
		"extraEnv[2].name=STINT_REQUIREPASS,extraEnv[2].valueFrom.secretKeyRef.name=own,options.requirepass-file="
	live := installWith(t, variables)
	out, err := upgrade(t, live, variables)
	wantOutcome(t, "the same variables", out, err)
	out, err = upgrade(t, live, "replicas=3")
	wantOutcome(t, "no variables", out, err, "={options.rules,options.envoy-rules,options.requirepass}")
	out, err = upgrade(t, installWith(t, limits), limits+",extraEnv[0].name=STINT_RULES,extraEnv[0].value=")
	wantOutcome(t, "an empty variable", out, err, "={rules}")
}

// The ConfigMaps keep removed rules until the next upgrade, which must not need a second confirmation.
func TestTheChartAsksForAConfirmationOnce(t *testing.T) {
	needHelm(t)
	out, err := upgrade(t, installWith(t, limits), "confirmRemoval={policies,rules,envoyRules.api,envoyRules.web}")
	if err != nil || decode(t, out)["ConfigMap/stint"].Data["rules.yaml"] == "" {
		t.Fatalf("%v, want the old pods' rules in\n%s", err, out)
	}
	out, err = upgrade(t, liveObjects(t, "stint", out), "replicas=3")
	wantOutcome(t, "the next upgrade", out, err)
}

func TestTheChartGuardsLimitsWithoutItsStatefulSet(t *testing.T) {
	needHelm(t)
	live := installWith(t, limits)
	delete(live, liveSets+"stint")
	out, err := upgrade(t, live, "replicas=3")
	wantOutcome(t, "no pods", out, err, "={policies,rules,envoyRules.api,envoyRules.web}")

	live["/api/v1/namespaces/default/pods/stint-0"] = `{"apiVersion":"v1","kind":"Pod","spec":{"containers":[{"env":[{"name":"STINT_ACLFILE","value":"/etc/users/users.acl"}]}]}}`
	out, err = upgrade(t, live, limits)
	wantOutcome(t, "an orphaned pod", out, err, "={users.existingSecret}")
}

func TestTheChartRejectsOptionsThatItCannotRead(t *testing.T) {
	needHelm(t)
	live := installWith(t, "replicas=3")
	live[liveMaps+"stint"] = `{"apiVersion":"v1","kind":"ConfigMap","data":{"stint.yaml":"aclfile: /own/users.acl"}}`
	out, err := upgrade(t, live, "replicas=3")
	wantOutcome(t, "a file that the pods no longer read", out, err)

	live[liveSets+"stint"] = strings.ReplaceAll(live[liveSets+"stint"], `"stint/stint.yaml":`, `"other":`)
	out, err = upgrade(t, live, "replicas=3")
	wantOutcome(t, "pods without options of their own", out, err, "first upgrade to the chart and image of 0.9")
}
