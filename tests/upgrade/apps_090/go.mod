module orders

go 1.26.0

require holdfast.local/holdfast v0.9.0

require google.golang.org/protobuf v1.36.5 // indirect

replace holdfast.local/holdfast => ../../../sdk/go
