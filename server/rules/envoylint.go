package rules

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

// maxCompared is the maximum number of sibling patterns that lint compares each descriptor with. The cap keeps
// loading time linear.
const maxCompared = 256

// lint reports descriptors that never match or that limit nothing. It runs after all files are read, because
// several files may share a domain.
func (f *envoyParser) lint() {
	for _, domain := range slices.Sorted(maps.Keys(f.rules.domains)) {
		top, names := f.rules.domains[domain], map[string]bool{}
		top.walk(domain, func(_ *descriptorList, d *descriptor) {
			if d.limit != nil {
				names[d.limit.Name] = true
			}
		})
		top.walk(domain, func(list *descriptorList, d *descriptor) {
			f.lintValue(d)
			f.lintAgainstNeighbours(list, d)
			if d.limit == nil {
				return
			}
			f.registerOrigin(d.origin, d.limit.Title)
			for _, name := range d.limit.Replaces {
				if !names[name] {
					f.addWarning(d.origin.newWarning("\"replaces\" refers to %s, but no limit of this domain has that name: put the name inside the other rate_limit", quote(name)))
				}
			}
		})
	}
}

// walk visits all descriptors in the order of the files, and sets the Match of their origins.
func (list *descriptorList) walk(above string, visit func(*descriptorList, *descriptor)) {
	if list == nil {
		return
	}
	for _, d := range list.all {
		d.origin.Match = d.matchLabel(above, d.credential)
		visit(list, d)
		d.below.walk(d.origin.Match, visit)
	}
}

// matchLabel returns the Origin.Match of a descriptor. above is the parent's Origin.Match. Labels are public, so a
// credential appears as a short hash, even if its keys are not hashed.
func (e entry) matchLabel(above string, isCredential bool) string {
	if e.hidesValue(isCredential) {
		return truncateLabel(above + "," + e.key + rulekey.ShortHash(e.value))
	}
	return truncateLabel(above + "," + strings.TrimSuffix(e.key+"="+e.value, "="))
}

// hidesValue reports whether the value must not appear in labels and logs. A pattern can contain a credential too.
func (e entry) hidesValue(isCredential bool) bool {
	return isCredential && strings.Trim(e.value, "*") != ""
}

// quoteValue returns the value of d for a warning.
func (d *descriptor) quoteValue() string {
	if d.hidesValue(d.credential) {
		return d.key + rulekey.ShortHash(d.value)
	}
	return quote(d.value)
}

// lintAgainstNeighbours checks a descriptor against its siblings and children.
func (f *envoyParser) lintAgainstNeighbours(list *descriptorList, d *descriptor) {
	exempts := d.value != "" && list.exact[entry{key: d.key}] != nil // d exempts its value from the limit of a more general descriptor
	earlier, own := true, EnvoyEntry{[]byte(d.key), []byte(d.value)}
	for _, p := range list.patterns[:min(len(list.patterns), maxCompared)] {
		switch {
		case p == d:
			earlier = false
		case !p.matches(&own):
		case d.parts != nil && earlier, d.parts == nil && d.value == "":
			f.reportUnreachable(d, "the descriptor never matches, because %s on %s matches first: put the narrower pattern first, or remove one", p.quoteValue(), p.origin.locationRelativeTo(d.origin))
			return
		default:
			exempts = true
		}
	}
	switch {
	case d.limit != nil:
	case d.strayRate:
		f.addDescriptorDefect(d, "the descriptor has no rate_limit, so it limits nothing: write \"rate_limit: {unit: minute, requests_per_unit: 100}\"")
	case d.below == nil || len(d.below.all) == 0:
		if !exempts { // not a defect, because this is how envoyproxy/ratelimit documents an allowlist
			f.addWarning(d.origin.newWarning("the descriptor limits nothing: give it a rate_limit, or \"rate_limit: {unlimited: true}\" if that is meant"))
		}
	case slices.ContainsFunc(d.below.all, func(c *descriptor) bool { return (d.shadow && !c.shadow) || (d.quota && !c.quota) }):
		f.addWarning(d.origin.newWarning("shadow_mode and quota_mode do not apply to nested descriptors: put them beside each rate_limit"))
	}
}

// reportUnreachable reports that no request matches d. That is a defect if there is a limit at or below d, and a
// warning if d only exempts requests.
func (f *envoyParser) reportUnreachable(d *descriptor, format string, args ...any) {
	limits := false
	(&descriptorList{all: []*descriptor{d}}).eachLimit(nil, func([]*descriptor) { limits = true })
	if limits {
		f.addDescriptorDefect(d, format, args...)
	} else {
		f.addWarning(d.origin.newWarning(format, args...))
	}
}

// addDescriptorDefect records a defect of d. Its subject is the format, because the args may have line numbers.
func (f *envoyParser) addDescriptorDefect(d *descriptor, format string, args ...any) {
	f.addDefect(Defect{Warning: d.origin.newWarning(format, args...), Rule: d.origin.Match, subject: format})
}

// foreignPattern matches syntax that descriptor values do not support: regular expressions, route templates and
// lists of methods.
var foreignPattern = regexp.MustCompile(`^\^|(^|/)\.[*+]|\\[dw.]|\][*+]|^/.*[|$]$|\(.*\|.*\)|/(\{[^/]+\}|:\w+|<[^/]+>)(/|$)|^(GET|HEAD|POST|PUT|PATCH|DELETE) ?[|,] ?[A-Z]`)

// lintValue reports a value that Envoy is unlikely to ever send.
func (f *envoyParser) lintValue(d *descriptor) {
	network, err := netip.ParsePrefix(d.value)
	switch {
	case d.value == "" || d.value == d.key || d.key == "generic_key" || d.key == "header_match" || d.key == "query_match":
		// For these descriptors Envoy sends a constant from its own configuration, so any value is plausible.
	case d.key == "remote_address" && err == nil:
		f.reportUnreachable(d, "remote_address is never a network: use the key masked_remote_address, and the Envoy action of the same name")
	case d.key == "masked_remote_address" && d.parts == nil && !strings.Contains(d.value, "/"):
		f.reportUnreachable(d, "masked_remote_address always has a prefix length: write a value like 192.0.2.0/24")
	case d.key == "masked_remote_address" && err == nil && network.Masked().String() != d.value && !d.credential:
		f.reportUnreachable(d, "Envoy never sends %s: write %s", quote(d.value), network.Masked())
	case foreignPattern.MatchString(d.value): // not a defect, because Envoy can be configured to send such text
		f.addWarning(d.origin.newWarning("%s is compared literally, except for *: write * for any text, like /users/*, and one descriptor for each alternative", d.quoteValue()))
	}
}
