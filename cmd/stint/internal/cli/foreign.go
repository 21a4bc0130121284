package cli

import "regexp"

// foreignFormats recognizes the files of other programs, each by a line that never occurs in stint's own files.
var foreignFormats = []struct{ line, advice string }{
	{`\A(REDIS|VALKEY)\d{3}`, "a Redis RDB file, which stint does not read: load it into a Redis, and copy the keys with stint import (docs/guides/migration.md)"},
	{`\A-----BEGIN `, "a PEM file: name it in tls-cert, tls-key or tls-ca of a config file, and check that"},
	{`^sentinel +monitor `, "a sentinel.conf of Redis: stint needs none, because every node serves SENTINEL itself"},
	{`^(port|bind|maxmemory(-policy)?|requirepass|appendonly|save|daemonize|protected-mode|aclfile|dir)[ \t]+([^\s:]|::)`,
		"a redis.conf, which stint does not read: its config file is YAML with its own options, such as --addr for bind and port, and --max-memory for maxmemory"},
	{`^\s*(limit_req_zone|auth_request|proxy_pass|worker_processes) .*;`, "a configuration of nginx: check it with nginx -t"},
	{`^(frontend|backend) +\S`, "a configuration of HAProxy: check it with haproxy -c"},
	{`^static_resources:`, "a bootstrap file of Envoy: give the rate limit file, which begins with domain"},
	{`^apiVersion:`, "a Kubernetes manifest: give the file itself, not the ConfigMap that holds it"},
	{`^services:`, "a Compose file: give the config file that it mounts"},
}

// Foreign recognizes data as a file of another program, such as a redis.conf, and returns its description with
// advice for the user. It returns "" for any other data.
func Foreign(data []byte) string {
	for _, f := range foreignFormats {
		if regexp.MustCompile("(?m)" + f.line).Match(data) {
			return f.advice
		}
	}
	return ""
}
