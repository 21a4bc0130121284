package rules

// EachLimit calls visit with the limit of each descriptor that limits, in no particular order.
func (e *Envoy) EachLimit(visit func(*EnvoyLimit)) {
	for _, top := range e.domains {
		top.eachLimit(nil, func(path []*descriptor) { visit(path[len(path)-1].limit) })
	}
}
