package gateway

import (
	_ "embed"
	"encoding/json"
	"net/http"
	"sync"

	"go.yaml.in/yaml/v3"
)

// openAPISource is YAML, whose anchors keep it short.
//
//go:embed openapi.yaml
var openAPISource []byte

var openAPIDocument = sync.OnceValue(func() []byte {
	var document any
	if err := yaml.Unmarshal(openAPISource, &document); err != nil {
		panic(err) // the tests read the same bytes
	}
	text, _ := json.MarshalIndent(document, "", "  ") // all keys are strings
	return append(text, '\n')
})

// serveOpenAPI answers GET /openapi.json.
func serveOpenAPI(w http.ResponseWriter, r *http.Request) {
	if allowMethods(w, r, http.MethodGet, http.MethodHead) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openAPIDocument())
	}
}
