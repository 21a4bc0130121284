package drift

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// findDefectiveRules returns a finding if rules in use have mistakes that a new rule must not have. doc may be nil.
//
// The finding is not a problem, because an upgrade brings it about, and a rolling upgrade waits for a status without
// problems.
func findDefectiveRules(doc *rules.Parsed) []Finding {
	if doc == nil {
		return nil
	}
	defects := doc.Defects(nil)
	if len(defects) == 0 {
		return nil
	}
	var places []string
	for _, d := range defects {
		place := fmt.Sprintf("%s:%d", d.File, d.Line)
		if d.Rule != "" {
			place += " (" + d.Rule + ")"
		}
		places = append(places, Excerpt(place))
	}
	places = slices.Compact(places)
	title := "Rules do not limit what they say"
	if doc.Kind == revision.EnvoyRules {
		title = "Envoy rules do not limit what they say"
	}
	return []Finding{{
		Cause: DefectiveRules, Option: string(doc.Kind), Self: true, Count: len(places), Title: title, Detail: Excerpt(defects[0].String()),
		Text: "correct " + formatNameList(places, len(places)) + ", because a new server does not start with them. stint check lists the mistakes",
	}}
}
