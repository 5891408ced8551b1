package: berth
output: berth/client.go
generate: {models: true, client: true}
output-options: {nullable-type: true} # so that a request can send null, which removes a limit
