module effects

go 1.27.0

require holdfast.local/holdfast v0.11.0

require (
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/philhofer/fwd v1.2.1 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
	github.com/tinylib/msgp v1.6.5 // indirect
	github.com/twmb/franz-go v1.22.6 // indirect
	github.com/twmb/franz-go/pkg/kmsg v1.15.3 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

replace holdfast.local/holdfast => ../../../sdk/go
