module orders

go 1.27.0

require holdfast.local/holdfast v0.11.0

require google.golang.org/protobuf v1.36.12 // indirect

replace holdfast.local/holdfast => ../../../sdk/go
