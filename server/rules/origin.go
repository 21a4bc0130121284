package rules

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"go.yaml.in/yaml/v3"
)

// Origin is the location and name of an HTTP rule or an Envoy limit. It is used in warnings, metrics and `stint
// check`.
type Origin struct {
	File  string
	Line  int
	Name  string
	Match string // what the rule matches, like "POST /login" or "shop,plan=gold,user"

	omitsForce bool // an Envoy descriptor names a policy, and omits "force"

	column   int
	policies []string                 // the policies that the rule refers to, without tiers
	tiers    []string                 // the references that include a tier, like quota@pro
	counters atomic.Pointer[Counters] // nil until a Live puts the rule in use
}

// Policies returns the names of the policies that the rule refers to.
func (o *Origin) Policies() []string { return slices.Clone(o.policies) }

// setPolicyRefs records the policies and tiers that the rule refers to. Each ref is like "quota" or "quota@pro".
func (o *Origin) setPolicyRefs(refs ...string) {
	o.policies, o.tiers = nil, nil
	for _, ref := range refs {
		name := withoutTier(ref)
		o.policies = append(o.policies, name)
		if name != ref {
			o.tiers = append(o.tiers, ref)
		}
	}
	slices.Sort(o.policies)
	slices.Sort(o.tiers)
	o.policies, o.tiers = slices.Compact(o.policies), slices.Compact(o.tiers)
}

// maxLabel is the longest Name and Match, in bytes.
const maxLabel = 256

func truncateLabel(s string) string {
	return strings.Clone(strings.ToValidUTF8(s[:min(len(s), maxLabel)], ""))
}

func (f *fileParser) newOrigin(n *yaml.Node) *Origin {
	return &Origin{File: f.name, Line: n.Line, column: n.Column}
}

// registerOrigin sets the name of a rule's Origin, and appends the Origin to f.origins.
func (f *fileParser) registerOrigin(o *Origin, name string) {
	o.Name, f.origins = truncateLabel(name), append(f.origins, o)
}

func (o *Origin) newWarning(format string, args ...any) Warning {
	return Warning{o.File, o.Line, o.column, fmt.Sprintf(format, args...)}
}

// locationRelativeTo formats the location of o for a message about other. The file name is omitted if both are in
// the same file.
func (o *Origin) locationRelativeTo(other *Origin) string {
	if o.File == other.File {
		return "line " + strconv.Itoa(o.Line)
	}
	return "line " + strconv.Itoa(o.Line) + " of " + o.File
}

// Origins lists the rules of the document.
func (p *Parsed) Origins() []*Origin { return p.file.origins }
