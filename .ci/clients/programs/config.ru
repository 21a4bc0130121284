# The application that the Rack middleware of docs/reference/frameworks.md is for.
require_relative "limited"

use Limited
run ->(_env) { [200, { "content-type" => "text/plain" }, ["hello"]] }
