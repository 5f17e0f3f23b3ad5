module holdfast.local/holdfast

go 1.27.0

// A requirement here upgrades that library in every program, so this lists only what package holdfast imports.
// The program's own go.mod selects the libraries of client, holdfastpgx and holdfastsentry. Do not run "go mod tidy".
require google.golang.org/protobuf v1.36.12
