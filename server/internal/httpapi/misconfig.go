package httpapi

import (
	"net/http"
	"strings"

	"github.com/stint-dev/stint/server/internal/check"
)

// detectMisconfig reports every sign of a misconfigured gateway in a request. It does not stop at the first, so
// that the log shows all the necessary fixes at once.
func (h *Handler) detectMisconfig(r *http.Request, path string, passesToken, isStranger bool) {
	noToken, wrongToken := check.WiringNoToken, check.WiringWrongToken
	switch {
	case path == "/check", path == "/check403":
		h.detectCheckMisconfig(r, forwarded[:])
	case strings.HasPrefix(path, "/check/"):
		h.detectCheckMisconfig(r, forwarded[:1]) // only the address must be forwarded: the method, host and path are those of the check itself
	case path == "/v1/check", path == "/v1/settle", path == "/v1/usage", strings.HasPrefix(path, "/limit/"):
	case path == "/json":
		if !h.servesEnvoy() {
			h.reportMisconfig(r, check.WiringEnvoyNoRules)
		}
	case strings.HasPrefix(path, "/grpc."): // health checks and reflection
		return
	case strings.HasPrefix(path, EnvoyPath), strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
		noToken, wrongToken = check.WiringEnvoyNoToken, check.WiringEnvoyWrongToken
		h.detectEnvoyMisconfig(r, path)
	default: // a browser or a probe
		return
	}
	switch {
	case isStranger:
		h.reportMisconfig(r, check.WiringProtectedMode)
	case passesToken:
	case r.Header.Get(tokenHeader) == "":
		h.reportMisconfig(r, noToken)
	default:
		h.reportMisconfig(r, wrongToken)
	}
}

func (h *Handler) reportMisconfig(r *http.Request, c check.WiringCause, args ...any) {
	h.Asker.Wiring.Report(h.Log, c, append(args, "client", r.RemoteAddr)...)
}

func (h *Handler) detectEnvoyMisconfig(r *http.Request, path string) {
	if r.ProtoMajor < 2 {
		h.reportMisconfig(r, check.WiringEnvoyHTTP1)
	}
	if path != EnvoyPath+"ShouldRateLimit" {
		h.reportMisconfig(r, check.WiringEnvoyUnknownService, "path", check.Clip(path))
	}
	if !h.servesEnvoy() {
		h.reportMisconfig(r, check.WiringEnvoyNoRules)
	}
}
