module dunlin.interop/go-proxy

go 1.24
