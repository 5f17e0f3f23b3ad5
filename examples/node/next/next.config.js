// Routes and the worker must share one copy of the SDK.
export default { serverExternalPackages: ["holdfast-sdk"] };
