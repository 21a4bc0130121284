package drift

import (
	"fmt"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// findOmittedForce returns the findings about the Envoy descriptors that omit "force" although their policy is
// billed, or was billed when they were stored. Only the operator knows when Envoy sends the cost, so they are not
// problems.
func findOmittedForce(doc *rules.Parsed, set *policy.Set) (findings []Finding) {
	state := revision.DecodeHead(set.Attachments())
	var uncharged, charged []*rules.Origin
	for _, o := range doc.OmittingForce() {
		name := []byte(o.Policies()[0])
		switch p := set.Get(name); {
		case p == nil:
		case !rules.ForcesByDefault(state, set, name):
			uncharged = append(uncharged, o)
		case p.IsBilled():
			charged = append(charged, o)
		}
	}
	add := func(all []*rules.Origin, title, risk string) {
		if len(all) == 0 {
			return
		}
		var names []string
		for _, o := range all[:min(len(all), maxNamed)] {
			names = append(names, Excerpt(fmt.Sprintf("%s:%d (policy %q)", o.File, o.Line, o.Policies()[0])))
		}
		findings = append(findings, Finding{
			Cause: NoForce, Option: string(revision.EnvoyRules), Self: true, Count: len(all), Title: title,
			Text: risk + ". At " + formatNameList(names, len(all)) + ", " + rules.ForceAdvice,
		})
	}
	add(uncharged, "Envoy descriptors without force do not charge a denied cost", "a budget that is charged after the response never runs out")
	add(charged, "Envoy descriptors without force bill a denied cost", "a request that states its cost beforehand is billed even if it is denied")
	return findings
}
