module orders

go 1.26.0

require holdfast.local/holdfast v0.4.0

replace holdfast.local/holdfast => ../../../sdk/go
