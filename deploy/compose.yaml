# Makes Compose fail in this folder, which once had the project `deploy`. Without this file, Compose would silently use
# ../compose.yaml, whose project has another volume.
name: "${TIDEGATE_NEVER_SET:?run Compose in the folder above. To use the volume of the project deploy, add -p deploy}"
