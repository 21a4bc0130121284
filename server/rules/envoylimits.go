package rules

// EachLimit calls visit with each descriptor's limit, in no particular order. Unlimited descriptors are skipped.
func (e *Envoy) EachLimit(visit func(*EnvoyLimit)) {
	for _, top := range e.domains {
		top.eachLimit(nil, func(path []*descriptor) { visit(path[len(path)-1].limit) })
	}
}
