package rules

// listCredentials returns the credentials that no descriptor marks as secret, such as "@shop:shop,api_key".
func (e *Envoy) listCredentials() []string { return nil }
