/* The version of a program, and the attributes of the prototypes in flow.h. */
#ifndef HOLDFAST_FLOW_ATTRIBUTES_H
#define HOLDFAST_FLOW_ATTRIBUTES_H

#if !defined HF_VERSION
#define HFI_VERSION 1
#elif HF_VERSION + 0 == 1 || HF_VERSION + 0 == 2
#define HFI_VERSION HF_VERSION
#else
#error "HF_VERSION must be 1 or 2"
#endif

#define HFI_API static inline __attribute__((unused))
#define HFI_PRIVATE static inline __attribute__((unused))
#define HFI_PRINTF(position, first) __attribute__((format(printf, position, first)))
#define HFI_SENTINEL __attribute__((sentinel))

#if HFI_VERSION >= 2
#define HFI_MUST_CHECK __attribute__((warn_unused_result))
#else
#define HFI_MUST_CHECK
#endif

#endif
