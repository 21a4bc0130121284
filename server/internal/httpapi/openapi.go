package httpapi

import (
	_ "embed"
	"encoding/json"
	"net/http"
	"sync"

	"go.yaml.in/yaml/v3"
)

// openAPISource is the OpenAPI document. It is written in YAML because anchors keep it short.
//
//go:embed openapi.yaml
var openAPISource []byte

var openAPIDocument = sync.OnceValue(func() []byte {
	var document any
	if err := yaml.Unmarshal(openAPISource, &document); err != nil {
		panic(err) // unreachable: the tests parse the same embedded file
	}
	text, _ := json.MarshalIndent(document, "", "  ") // cannot fail: all map keys are strings
	return append(text, '\n')
})

// serveOpenAPI answers GET /openapi.json.
func serveOpenAPI(w http.ResponseWriter, r *http.Request) {
	if allowMethods(w, r, http.MethodGet, http.MethodHead) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openAPIDocument())
	}
}
