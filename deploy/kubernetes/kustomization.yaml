# The pods wait for the Secret redoubt-password, with the key "password". deploy/README.md shows how to make it.
# kubectl apply --kustomize deploy/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [redoubt.yaml]
# images: [{name: redoubt, newName: registry.example.com/redoubt, newTag: 0.1.0}]
